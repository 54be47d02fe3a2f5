// Creates and removes the hidden snapshots of merge requests (control/core/hidden_snapshots.h). The functions block.
//
// No step has to remember to remove one. remove_unneeded_timelines() derives from the stored requests which ones are
// needed, so a crash at any step leaks none.
#pragma once

#include <functional>

#include "common/state/endpoint.h"
#include "control/features/jobs/computes.h"
#include "control/features/merges/merge_request.h"

namespace helium::merges {

// Creates a merge snapshot at `source`, which must have a lease, and returns its start.
Result<jobs::State> create_merge_snapshot(jobs::Job& job, const MergeRequest& request, const jobs::State& source);
// Does the same for the newest state of a rehearsal branch.
Result<jobs::State> create_snapshot_of_copy(jobs::Job& job, const MergeRequest& request, const state::Endpoint& copy);

// Creates a rehearsal branch with the settings of `primary`, and returns its primary, which is not started yet. It is a
// copy of `base`, which must have a lease, or else of the newest state of the branch that `primary` serves. Its compute
// runs no pg_cron job and no subscription, and cannot connect to another server.
Result<state::Endpoint> create_rehearsal_branch(jobs::Job& job, const MergeRequest& request,
                                                const state::Endpoint& primary, const std::optional<jobs::State>& base);

// Deletes the project's hidden snapshots that neither an open request nor a future merge needs, and its obsolete merge
// records. It skips the requests for which `has_job` returns true, which is called under the cluster lock.
Status remove_unneeded_timelines(control::Engine& engine, state::Cluster& cluster, TenantId tenant,
                                 const std::function<bool(const std::string& request_id)>& has_job);

}  // namespace helium::merges
