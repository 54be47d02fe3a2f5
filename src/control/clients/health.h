// Decides whether each branch has enough copies of its WAL, a quorum, and a pageserver that ingests its WAL.
//
// The functions here are pure and work on plain values. health_check.h collects their input from the daemons. A lagging
// daemon is only faulty if it makes no progress, so the decision compares two samples.

#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "common/base/ids.h"
#include "common/base/lsn.h"

namespace helium::clients {

// A branch is fully redundant with this many copies of its WAL.
inline constexpr size_t kTargetWalCopies = 3;

// What one member of a timeline's quorum reported about its copy of the WAL.
struct WalCopy {
  enum class State {
    kPresent,
    kUnreachable,  // The safekeeper does not respond.
    kMissing,      // The safekeeper responds but does not have the timeline, for example after losing its disk.
    kDamaged,      // The safekeeper refuses to load the timeline.
    kNotReady,     // The safekeeper is still creating, recovering or copying the timeline.
  };
  State state = State::kUnreachable;
  uint64_t log_term = 0;  // log_term, flush_lsn and commit_lsn are valid only if `state` is kPresent.
  Lsn flush_lsn;
  Lsn commit_lsn;
};

// What the pageserver reported about a timeline.
struct IngestPosition {
  Lsn last_record_lsn;
  std::string error;  // The last ingest error, or empty.
};

struct ShardSample {
  bool is_pageserver_up = true;
  std::optional<IngestPosition> ingest{};  // Absent if the pageserver is down or has no reason to ingest.
};

// The state of one timeline at one moment.
struct TimelineSample {
  std::map<uint64_t, WalCopy> copies;  // One entry for each member, by safekeeper id.
  std::vector<ShardSample> shards{};   // The shards that computes use, by number.

  // Returns the highest position that any member knows to be committed.
  Lsn commit_lsn() const;
};

struct HealthFinding {
  enum class Kind { kFewCopies, kNoQuorum, kPageserverDown, kIngestStalled };
  Kind kind;
  bool is_problem = false;  // False means a warning: the branch works, and no copy is permanently lost.
  std::string text;         // Describes what is wrong and what to do. It does not name the branch.
  uint32_t shard = 0;       // The first affected shard, for kPageserverDown and kIngestStalled.
};

struct TimelineHealth {
  size_t wal_copies = 0;
  std::vector<HealthFinding> findings;  // Empty if the timeline is healthy.

  bool has(HealthFinding::Kind kind) const;
};

// Returns true if a safekeeper or the pageserver lacked committed WAL in `first` and has not moved in `latest`.
// The caller should take more samples for some seconds before it calls evaluate_timeline().
bool awaits_progress(const TimelineSample& first, const TimelineSample& latest);

// Judges a timeline by `latest`. A daemon that has lagged without progress since `first` counts as stalled.
TimelineHealth evaluate_timeline(const TimelineSample& first, const TimelineSample& latest);

struct BranchHealth {
  TenantTimelineId id;
  std::string branch_id;
  std::string branch_name;
  // False if no endpoint has written to the branch yet. Such a branch has no WAL of its own, so it has no copies.
  bool has_wal = false;
  TimelineHealth health;
  std::map<uint64_t, WalCopy::State> copies{};  // The state of each member's copy, by safekeeper id.
};

struct StorageHealth {
  std::map<uint64_t, bool> safekeepers_up;  // By id. Retired safekeepers are left out.
  std::map<uint64_t, bool> pageservers_up;  // By id.
  std::vector<BranchHealth> branches;       // Every branch whose creation has finished.

  // Returns true if no safekeeper and no pageserver responds, as after `helium stop`.
  bool is_all_down() const;
};

}  // namespace helium::clients
