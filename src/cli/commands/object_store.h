// The steps of `helium tenant attach` and `helium stop` that concern the object store as a whole.

#pragma once

#include <string>

#include "common/base/result.h"
#include "control/state/cluster.h"

namespace helium::cli {

// Attaches the tenant. Then makes this cluster directory the owner of the object store, if another one is.
Status attach_tenant_and_take_store_over(const std::string& tenant_id);
// Prints a warning for each safekeeper that stopped before the object store had all of its committed WAL.
void warn_of_incomplete_uploads(const state::Cluster& cluster);

}  // namespace helium::cli
