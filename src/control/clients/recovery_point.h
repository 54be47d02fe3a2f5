// The recovery point says which commits a restore from the object store would bring back if the machine were lost now.
// `helium status`, `helium doctor` and the metrics of helium_control all report this one result.

#pragma once

#include <chrono>
#include <map>
#include <optional>
#include <span>
#include <string>

#include "common/base/ids.h"
#include "common/base/lsn.h"
#include "control/store/cluster.h"

namespace helium::clients {

// A `lag` is an upper bound on the age of the oldest commit that the object store lacks. It is zero if the store has
// all commits, and absent if it is unknown.
using UploadLag = std::optional<std::chrono::milliseconds>;

struct TimelineRecoveryPoint {
  Lsn uploaded_lsn, commit_lsn;
  UploadLag lag;
  std::string error{};  // Why the last upload failed, or empty.
};

struct RecoveryPoint {
  UploadLag lag;         // The highest lag of any timeline.
  bool is_late = false;  // True if the lag clearly exceeds the upload interval, or if uploads have stopped for good.
  std::string problem;   // Why the lag is unknown or late, or why uploads fail. Otherwise it is empty.
  std::map<TenantTimelineId, TimelineRecoveryPoint> timelines;  // The timelines that the safekeepers have.
};

// What one safekeeper responds to GET /v1/recovery_point.
struct SafekeeperUploads {
  struct Timeline {
    TimelineRecoveryPoint point;  // Its lag is always present. Until `is_known`, it is the time spent finding out.
    bool is_known = true;
  };
  std::chrono::milliseconds interval{0};
  std::string fence_reason{};
  bool is_complete = true;  // False while timelines are missing because they still need crash recovery.
  std::map<TenantTimelineId, Timeline> timelines{};
};
// Combines the responses of the safekeepers that are up. The function is pure.
RecoveryPoint combine_uploads(std::span<const SafekeeperUploads> responses);

// Queries all safekeepers in parallel. It never fails, blocks for up to two seconds, and is safe from any thread.
// With `skips_dormant`, the result may lack timelines that have no lag, and the call may take twice as long.
RecoveryPoint fetch_recovery_point(const state::Cluster& cluster, bool skips_dormant = false);

// Returns the recovery point for a lag as "now", "unknown" or a phrase such as "12 s ago".
std::string describe_lag(UploadLag lag);

}  // namespace helium::clients
