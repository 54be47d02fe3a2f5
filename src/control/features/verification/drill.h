// The leader's side of a drill. It chooses branches, runs a worker for each of their projects, and stores the result.

#pragma once

#include "control/store/cluster.h"

namespace helium::verification {

// Held while a drill runs. Only its holder changes the DrillRecord.
inline constexpr const char* kDrillLock = "the drill";

// Drills branches of all projects, or of `only_tenant` if that is valid. It blocks and prints its progress. Returns
// kCorrupt if a project fails, kExists if another drill is running, and kCanceled if the command is interrupted.
Status run_drill(state::Cluster& cluster, const TenantId& only_tenant);

}  // namespace helium::verification
