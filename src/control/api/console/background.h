// The background tasks of the console. Each blocks, and only one thread may call each.
#pragma once

#include "control/store/cluster.h"

namespace helium::api {

// Copies new audit entries to the object store. After an error, the next call tries again.
Status upload_audit_log(const state::Cluster& cluster);

}  // namespace helium::api
