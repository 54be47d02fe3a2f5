// Recovers one branch of a running cluster. The functions block and print their progress. They take the cluster lock
// briefly, and can be run again after an interruption.
#pragma once

#include <string>

#include "control/store/cluster.h"

namespace helium::restore {

// Continues a branch that has lost most of its safekeepers on a new timeline, at the end of the committed WAL that the
// survivors and the object store have. A stopped safekeeper counts as lost. The branch's endpoints are stopped.
// Returns kInvalid, and changes nothing, if the branch needs no recovery. It does the same without `accepts_loss`, and
// the error then says what may be lost. With `skips_damaged`, WAL that cannot be read or ingested ends the branch
// instead of being an error.
Status recover_branch(state::Cluster& cluster, const TenantTimelineId& id, bool accepts_loss, bool skips_damaged);

// Registers a timeline that storage has and the state lacks as a branch, and also its tenant if the state lacks that.
// If its safekeepers are lost, the branch continues at the end of its stored WAL.
Status adopt_timeline(state::Cluster& cluster, const TenantTimelineId& id, const std::string& branch_name,
                      bool skips_damaged);

}  // namespace helium::restore
