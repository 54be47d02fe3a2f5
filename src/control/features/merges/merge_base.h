// Finds the merge base of two states, and decides which records and snapshots of merges must stay. Does no I/O.
//
// The states of a project form a graph, as the commits of Git do. A state descends from the earlier states of its
// timeline and of that timeline's ancestors, and from each state that was merged into it. The merge base is the lowest
// common ancestor. A merge that takes only a part of its source merges a state of its own: the base with that part. The
// source descends from that state too, so the next merge offers only the rest.
//
// Each merge leaves a MergeRecord in control.db, and a row in the target's table helium.merges. The record says which
// state was merged. The row says that a state contains the merge, so a restore of a branch also restores its base.
// Tenants can write rows, so a row moves the base only if it has a record, and its state descends from the merge's
// target. Any other row can only stop a merge. The id of a record stays when it is removed, so a row with neither shows
// that control.db has lost its record.
#pragma once

#include <nlohmann/json.hpp>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "common/base/text/fields.h"
#include "control/features/jobs/states.h"
#include "diff/identities/identities.h"

namespace helium::merges {

// For each direction between two branches and each database, this many of the newest merges keep their snapshot and
// their record. A restore of the target makes an older merge the newest one again.
inline constexpr size_t kSnapshotsPerPair = 3, kRecordsPerPair = 100;

// A state, followed by the last state that it has of each ancestor of its timeline. A timeline that adds nothing to its
// ancestor is left out, so equal states have equal lineages. A promotion changes no lineage, so its timelines may no
// longer exist.
using Lineage = std::vector<jobs::State>;
Lineage lineage_of(const state::TenantConfig& tenant, jobs::State state);

using diff::Identities;
using diff::MergedIdentities;

// What the control plane knows of a merge's transaction. kPending means that the merge is running or being verified,
// and kUnknown that the verification was given up. The record of such a merge lacks the identities until its row is
// found. The names of these values are stored in control.db.
BOOST_DEFINE_ENUM_CLASS(MergeOutcome, kCommitted, kPending, kUnknown)

struct MergeRecord {
  std::string request_id{};
  std::string source_branch_id{}, target_branch_id{}, database{};
  TimelineId target_timeline{};
  Lsn target_lsn{};  // The merge committed after this. A state that has parted from the target earlier cannot contain
                     // it.
  state::UnixMillis merged_at = 0;

  Lineage merged{};                   // It is stored, because the timelines may be deleted.
  TimelineId snapshot{};              // The hidden snapshot of that state. It may no longer exist.
  std::set<std::string> contained{};  // The merges that the state has rows for.
  std::set<std::string> lost{};       // as MergeBase::lost_in_source
  Identities to_target{};
  // These are set if the merge took only a part of its source, which is `origin`.
  Lineage origin{};
  std::set<std::string> in_origin{};  // as `contained`
  Identities to_origin{};
  bool has_migration = false;  // The merged state is the base after a migration, and not after a part of the diff.
  // Those of this merge, and of the earlier ones of that source (diff/merge/risks/partial_effects.h).
  nlohmann::json partial_effects = nlohmann::json::array();
  MergeOutcome outcome = MergeOutcome::kCommitted;
  std::string signing_key{};  // The merge has signed the identities in its row with this. No tenant may see it.

  // Returns the whole state of the source, also if the merge took only a part of it.
  const Lineage& source() const { return origin.empty() ? merged : origin; }
  // Sets the outcome to kCommitted, and adds the identities that the merge has reported.
  void set_committed(const MergedIdentities& identities);
};
HELIUM_REQUIRED_FIELDS(MergeRecord, request_id, source_branch_id, target_branch_id, database,
                       (target_timeline_id, target_timeline), merged_at, target_lsn, merged,
                       (snapshot_timeline_id, snapshot), contained, lost, to_target, origin, in_origin, partial_effects,
                       to_origin, has_migration, outcome, signing_key)

// What the row of a merge in helium.merges claims.
struct MergeRow {
  std::string request_id;
  Lsn lsn;  // shortly before its commit
  jobs::State source;
};

struct Head {
  jobs::State state;
  std::set<std::string> contained;  // The request ids in its helium.merges.
  std::vector<MergeRow> rows{};     // They are used only to notice that a record is missing.
};

// Removes the merges that the head's state cannot contain.
void remove_forged_rows(const state::TenantConfig& tenant, const std::vector<MergeRecord>& records, Head& head);

struct MergeBase {
  jobs::State state{};  // Its timeline may no longer exist.
  Lineage lineage{};
  std::set<std::string> contained{};
  std::string request_id{};                         // The merge that has taken this state. It is empty for the fork.
  bool is_in_source = false, is_in_target = false;  // The state is an earlier one of that side's own timelines.
  Identities to_source{}, to_target{};
  // A merge on the way to either side whose outcome is not kCommitted. If it is set, those identities are wrong.
  std::string unverified_request_id{};
  // A merge that only one side has, and that has no record. If it is set, a merge from this base could repeat its
  // changes, or let a later one repeat them.
  std::string unrecorded_request_id{};
  // The merges with a lost record that only the source has. If a user accepts this base, the target has them too.
  std::set<std::string> lost_in_source{};
  // Those of the partial merges that this state has, and whose rest only one side has. The target's are the last, and
  // have the field "of_target".
  nlohmann::json partial_effects = nlohmann::json::array();
};

struct MergeBases {
  std::vector<MergeBase> lowest;  // None descends from another. The one with the highest LSN is the first.
  MergeBase fork;
  // A merge that took only a part of a branch, while the other side has an overlapping part by another way. No state
  // then has exactly what both sides share. It is empty if there is none.
  std::string overlapping_request_id;
};

// `records` are those of one database, and `removed` has the request ids of the records that plan_retention() has found
// obsolete. The two states must have a fork.
MergeBases find_merge_bases(const state::TenantConfig& tenant, const std::vector<MergeRecord>& records,
                            std::set<std::string> removed, Head source, Head target);

// Says why a merge from the first of the lowest bases could repeat changes, and what the user can do instead.
struct UnclearBase {
  std::string reason, advice = "Make the remaining changes on a new branch of the target.";
};
std::optional<UnclearBase> find_unclear_base(const MergeBases& bases);

// Returns true if the branch no longer exists, or can no longer be recovered.
bool is_branch_gone(const state::TenantConfig& tenant, const std::string& branch_id);

struct Retention {
  std::set<TimelineId> snapshots;             // The snapshots that a future merge may need as its base.
  std::vector<std::string> obsolete_records;  // The request ids of the records that can be deleted.
};
Retention plan_retention(const state::TenantConfig& tenant, std::vector<MergeRecord> records);

}  // namespace helium::merges
