// The background tasks of the console. Each blocks, and only one thread may call each.
#pragma once

#include <chrono>

#include "control/core/operations/engine.h"

namespace helium::api {

inline constexpr std::chrono::seconds kSampleInterval{15};

// Samples every running endpoint for the console's charts. The samples are only in memory. It does nothing until the
// cluster has a user, so a cluster whose console is never opened pays nothing. Each project gets its own job.
void sample_running_endpoints(const state::Cluster& cluster, control::Engine& engine);
// Copies new audit entries to the object store. After an error, the next call tries again.
Status upload_audit_log(const state::Cluster& cluster);

}  // namespace helium::api
