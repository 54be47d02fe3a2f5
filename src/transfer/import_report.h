// Reads from an imported cluster what will stop working or become dangerous under Helium, and its roles and databases.
//
// The settled copy is the working directory. Queries run in single-user mode, which applies no settings of roles or
// databases and fires no event triggers. Errors: as run_single_user. Threads: in a process that has one, and is not
// root.

#pragma once

#include <filesystem>
#include <string>
#include <vector>

#include "base/result.h"

namespace helium::transfer {

struct ImportReport {
  std::string catalog_json;        // one line, as the agent's GET /v1/catalog would return it
  std::vector<std::string> notes;  // for the user, one line each
};
Result<ImportReport> report_on_copy(const std::filesystem::path& postgres);

}  // namespace helium::transfer
