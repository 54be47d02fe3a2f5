// Inspects an imported cluster. Lists its roles and databases, and reports what will stop working or become dangerous
// under Helium.
//
// The working directory must be the copy of the source cluster that prepare_cluster() has recovered. Queries run in
// single-user mode, which applies no settings of roles or databases and fires no event triggers. Errors are those of
// run_single_user(). The process must be single-threaded and must not run as root.

#pragma once

#include <string>
#include <vector>

#include "common/base/result.h"
#include "compute/transfer/postgres_launcher.h"

namespace helium::transfer {

struct ImportReport {
  // The cluster's roles and databases as one line of JSON, in the format of the agent's GET /v1/catalog.
  std::string catalog_json;
  std::vector<std::string> notes;  // Notes for the user about the imported cluster, one line each.
};
Result<ImportReport> report_on_copy(const PostgresLauncher& postgres);

}  // namespace helium::transfer
