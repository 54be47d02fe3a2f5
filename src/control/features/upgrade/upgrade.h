// Performs the side effects of a major version upgrade (upgrade_rules.h). The functions block and reload the cluster.
// The caller must not hold the cluster lock.
#pragma once

#include "control/core/operations/operation.h"
#include "control/store/cluster.h"

namespace helium::control {

// Returns kInvalidRequest unless this version is installed with the programs that an upgrade to it needs. Also
// records its build (common/state/postgres_builds.h).
Status check_upgrade_programs(const state::Cluster& cluster, int pg_version);

// Call this before each step of an upgrade. Stores the step as the operation's progress. Fails if the upgrade was
// interrupted.
Status begin_upgrade_step(state::Cluster& cluster, const Operation& operation);

// Performs the kUpgrade step: helium_transfer exports the source and runs pg_upgrade, and the pageserver imports the
// result. Returns the start LSN of the new timeline. Errors about the branch's content are public.
Result<Lsn> build_upgraded_timeline(state::Cluster& cluster, const Operation& operation);

// Call this when an upgrade has finished or failed. Removes its temporary files and processes, and starts the branch's
// endpoints that clients reach without the proxy. It is best effort, because `helium start` also does both.
void clean_up_upgrade(state::Cluster& cluster, const Operation& operation);

}  // namespace helium::control
