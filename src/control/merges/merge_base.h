// Chooses the merge base of two branches, and decides which merge snapshots must stay. Does no I/O.
//
// Each complete merge leaves a MergeRecord in control.db, and a row in the target's table helium.merges. The record
// says which state was merged. The row says that a state of a branch contains the merge, so a restore of the branch
// also restores its base. Tenants can write rows, but a row without a record has no effect.
#pragma once

#include <optional>
#include <set>
#include <string>
#include <vector>

#include "control/jobs/states.h"

namespace helium::merges {

// For each direction between two branches and each database, this many of the newest merges keep their snapshot and
// their record. A restore of the target makes an older merge the newest one again.
inline constexpr size_t kSnapshotsPerPair = 3, kRecordsPerPair = 100;

struct MergeRecord {
  std::string request_id;
  std::string source_branch_id, target_branch_id, database;
  jobs::State source;
  TimelineId snapshot{};  // The hidden snapshot at `source`. It may no longer exist.
  int64_t generation = 0;
  state::UnixMillis merged_at = 0;
};

struct MergeBase {
  jobs::State state;
  std::string request_id{};     // The merge whose source is the base. Empty if the base is the fork.
  bool is_from_target = false;  // True if the base is a state of the target that comes after the fork.
};

// Returns the merges that have taken a part of the history of `state` from after `fork`. Only those can be a base.
std::vector<MergeRecord> merges_of_history(const state::TenantConfig& tenant, const std::vector<MergeRecord>& records,
                                           const jobs::State& state, const jobs::State& fork);

// Returns the newest state whose changes both `source` and `target` have. `in_source` and `in_target` are the request
// ids in their helium.merges, and `records` are the merges of the same database.
MergeBase choose_merge_base(const state::TenantConfig& tenant, const std::vector<MergeRecord>& records,
                            const jobs::State& source, const std::set<std::string>& in_source,
                            const jobs::State& target, const std::set<std::string>& in_target, const jobs::State& fork);

// Returns true if the branch no longer exists, or can no longer be recovered.
bool is_branch_gone(const state::TenantConfig& tenant, const std::string& branch_id);

struct Retention {
  std::set<TimelineId> snapshots;             // The snapshots that a future merge may need as its base.
  std::vector<std::string> obsolete_records;  // The request ids of the records that can be deleted.
};
Retention plan_retention(const state::TenantConfig& tenant, std::vector<MergeRecord> records);

}  // namespace helium::merges
