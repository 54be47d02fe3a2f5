// Creates and removes the hidden snapshots of merge requests (control/core/hidden_snapshots.h). The functions block.
//
// No step has to remember to remove one. remove_unneeded_timelines() derives from the stored requests which ones are
// needed, so a crash at any step leaks none.
#pragma once

#include <functional>

#include "control/jobs/computes.h"
#include "control/merges/merge_request.h"

namespace helium::merges {

// Creates a merge snapshot at `source`, which must have a lease, and returns its timeline.
Result<TimelineId> create_merge_snapshot(jobs::Job& job, const MergeRequest& request, const jobs::State& source);

// Creates a rehearsal branch from the newest state of the branch that `primary` serves, and returns its primary, which
// is not started yet. That compute runs no pg_cron job and no subscription, and cannot connect to another server.
Result<control::Endpoint> create_rehearsal_branch(jobs::Job& job, const MergeRequest& request,
                                                  const control::Endpoint& primary);

// Deletes the project's hidden snapshots that neither an open request nor a future merge needs, and its obsolete merge
// records. It skips the requests for which `has_job` returns true, which is called under the cluster lock.
Status remove_unneeded_timelines(control::Engine& engine, state::Cluster& cluster, TenantId tenant,
                                 const std::function<bool(const std::string& request_id)>& has_job);

}  // namespace helium::merges
