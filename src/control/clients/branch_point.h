// Resolves the point in a branch's history that a user means: its end, an LSN or a time. The functions make blocking
// requests to the safekeepers and the pageserver.

#pragma once

#include "control/clients/storage_api.h"

namespace helium::clients {

// The user's input, with at most one field set. If both are empty, it means the end of everything acknowledged so far.
struct PointInTime {
  std::string lsn;
  std::string time;
};

// Resolves `point_in_time` to a branch point on `ancestor`. It may wait for the pageserver to ingest WAL. A point
// from before a recovery of the branch is on one of its history timelines (control/store/history_timelines.h).
Result<BranchPoint> choose_branch_point(const state::ClusterConfig& config, const TenantId& tenant,
                                        const state::TimelineConfig& ancestor, const PointInTime& point_in_time);

// Records that a followed timeline has all commits of its source before this time. A time after its last commit
// resolves only up to there. Thread safe.
void note_source_time(const TimelineId& timeline, state::UnixMillis complete_until);
state::UnixMillis source_time(const TimelineId& timeline);  // Returns 0 if none was recorded.

// An LSN in a branch's history that a lease protects from garbage collection for ten minutes.
struct LeasedPoint {
  Lsn lsn;  // The LSN to read at.
  // The LSN for renewing the lease. It differs from `lsn` if the branch began inside a transaction and `lsn` belongs to
  // its ancestor.
  Lsn renewal_lsn;
  TimelineId timeline;  // The timeline to read, which may be a history timeline of the branch.
};
// Resolves `point_in_time` like choose_branch_point(), and leases the result.
Result<LeasedPoint> lease_point_in_time(const state::ClusterConfig& config, const TenantId& tenant,
                                        const state::TimelineConfig& branch, const PointInTime& point_in_time);
Result<LeasedPoint> lease_point(const state::ClusterConfig& config, const TenantId& tenant,
                                const state::TimelineConfig& branch, const BranchPoint& point);

// Waits a limited time until the pageserver has ingested WAL up to `lsn`.
Status wait_for_ingest(const state::ClusterConfig& config, const TenantTimelineId& id, Lsn lsn);
// Waits until the pageserver has ingested WAL up to `upto`, and prints its progress. Returns kTimeout if ingest stalls.
// `name` is the branch name.
Status wait_for_ingest_with_progress(const state::ClusterConfig& config, const TenantTimelineId& id,
                                     const std::string& name, Lsn upto, std::optional<ShardId> only_shard = {});

// Waits until the pageserver has ingested all of the timeline's WAL that was acknowledged before the call.
Status wait_until_current(const state::ClusterConfig& config, const TenantId& tenant,
                          const state::TimelineConfig& timeline);

}  // namespace helium::clients
