// A merge request, and the rules by which it changes. Does no I/O.
//
//   preparing --> ready ---> merging --> merged
//      |  ^--------+-- conflicts <--+
//      +---------> +-- failed <-----+          Every status except merged can end as closed.
//
// The *revision* names what a merge would do: the source state, the base, the target's timeline, the content of the
// diff, the scripts, the rules and the choices. An approval and the order to merge are valid for one revision.
//
// The *run* names one period of work in the status preparing or merging. A job reports its outcome with the run that it
// started in, so the outcome of a job that was canceled or overtaken is ignored.
//
// Each function either changes the request, or returns an error with a public code and changes nothing.
#pragma once

#include <map>
#include <nlohmann/json.hpp>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "common/base/text/fields.h"
#include "control/features/merges/merge_base.h"

namespace helium::merges {

using nlohmann::json;

// The names of these values are stored in control.db and used by the API.
BOOST_DEFINE_ENUM_CLASS(RequestKind, kMerge, kRestoreTable, kRevertTransaction, kRevertMerge)
BOOST_DEFINE_ENUM_CLASS(RequestStatus, kPreparing, kConflicts, kReady, kFailed, kMerging, kMerged, kClosed)

// The base after the request's migration, or after the part of the source that the request merges.
struct BaseCopy {
  jobs::State state{};  // It is the start of a hidden snapshot. Its timeline is unset if there is no copy.
  Lineage lineage{};
  Identities to_source{};                // It is unset for a migration, whose merge reports it.
  Identities to_base{};                  // It is set only for a migration.
  json partial_effects = json::array();  // as in MergeRecord, including those of the base
  bool has_other_schema = false;         // The migration has changed the schema.
};
HELIUM_REQUIRED_FIELDS(BaseCopy, state, lineage, to_source, to_base, partial_effects, has_other_schema)

// The states that a request merges.
struct Plan {
  jobs::State source{}, base{};
  TimelineId target_timeline{};  // A reset or restore moves the target to another timeline.
  Lsn target_lsn{};              // The target's end when the base was chosen.
  TimelineId snapshot{};         // The hidden snapshot that retains `source`. Unset for an undo.
  Lineage source_lineage{};
  std::set<std::string> in_source{}, in_base{};  // as Head::contained
  std::set<std::string> lost_in_source{};        // as in MergeBase
  std::string base_branch_id{};
  std::string base_request_id{};  // The merge that has taken the base. Empty for the fork and for an undo.
  uint64_t reverted_xid = 0;      // It is set for the undo of one transaction.
  // What helium_diff needs to recognize renamed objects: whether `base` is in the target's own history,
  // {"next_oid", "next_xid"} at their fork or null if that is no longer retained, and the identities from the base.
  bool is_base_in_target = true;
  json fork{};
  Identities to_source{}, to_target{};
  json partial_effects = json::array();  // of the base
  json rules = json::array();            // The project's rules for columns, as they were at the latest rehearsal.

  // These depend on the choices too.
  BaseCopy copy{};
  std::string diff_id{};
  bool has_schema_changes = false;  // in that diff
};
HELIUM_REQUIRED_FIELDS(Plan, source, base, (target_timeline_id, target_timeline), (snapshot_timeline_id, snapshot),
                       target_lsn, source_lineage, in_source, in_base, lost_in_source, base_branch_id, base_request_id,
                       reverted_xid, is_base_in_target, fork, to_source, to_target, partial_effects, rules, copy,
                       diff_id, has_schema_changes)

// The SQL that helium_diff has generated. It runs before and after the rows are written.
struct Scripts {
  std::string before{}, after{};
  friend bool operator==(const Scripts&, const Scripts&) = default;
};

struct Resolution {
  std::string version;  // Identifies the rows that the user saw. The resolution is void for other rows.
  std::string choice;   // "source", "target" or "edit"
  json values{};        // For "edit", an object with a string or null for each column.
  friend bool operator==(const Resolution&, const Resolution&) = default;
};
HELIUM_REQUIRED_FIELDS(Resolution, version, choice, values)

// The risk that the control plane itself refuses unless it is accepted. helium_diff knows the others.
inline constexpr const char* kUnclearBase = "unclear_base";

// The part of a request that its users edit, and that an approval covers.
struct Choices {
  // At most one of these three is set.
  std::string migration{};  // SQL that runs instead of the generated scripts.
  bool is_schema_only = false, has_no_scripts = false;
  bool has_rows_after_migration = false;
  std::set<std::string> accepted{};                 // The kinds of risks that do not block the merge.
  std::map<std::string, Resolution> resolutions{};  // By the id of the conflict.
  std::string default_choice{};                     // "source" or "target" for all other conflicts, or an empty string.
  std::string planted_bug{};  // For tests: one of diff/merge/planted_bugs.h, or "ignores_earlier_merges".
  friend bool operator==(const Choices&, const Choices&) = default;
};

struct Signature {
  std::string by{};
  state::UnixMillis at = 0;
  std::string user_id{};  // These are set for an approval, unless it came from the command line.
  int64_t key_id = 0;
};
HELIUM_REQUIRED_FIELDS(Signature, by, at, user_id, key_id)

struct MergeRequest {
  TenantId tenant{};
  std::string id{};
  RequestKind kind = RequestKind::kMerge;
  std::string title{}, description{};
  std::string source_branch_id{}, target_branch_id{};  // They are equal for an undo.
  std::string source_name{}, target_name{};            // The names at the time of the last change.
  std::string database{}, role{};
  std::vector<std::string> tables{};  // Empty for all tables.
  std::string timestamp{}, lsn{};     // For kRestoreTable, one of them is set.
  uint64_t xid = 0;                   // For kRevertTransaction.
  std::string reverted_request_id{};  // For kRevertMerge.
  Signature created{};
  int64_t creator_key_id = 0;

  RequestStatus status = RequestStatus::kPreparing;
  int64_t revision = 1, run = 1;
  int64_t rehearsed_revision = 0;
  state::UnixMillis updated_at = 0;
  std::optional<Plan> plan{};
  bool needs_new_plan = true;
  Choices choices{};
  int64_t edit_count = 0;            // How often users have sent choices or asked for an update.
  bool may_copy_protected = false;   // Whoever did that last, or else the creator, may copy all protected branches.
  Scripts scripts{};                 // Those of the latest rehearsal.
  json result{};                     // The result of helium_diff's latest rehearsal or merge, without the scripts.
  MergedIdentities identities{};     // They are set when the merge has committed, and are stored only in its record.
  bool has_unknown_outcome = false;  // It is set when the verification is given up, and is stored only in the record.
  std::string report_job_id{};       // The job whose directory has the conflicts of `result`.
  // The digests of the diff that the latest rehearsal has read, and of the code that it has stored. A merge accepts no
  // others.
  std::string diff_digest{}, effects_digest{};
  std::string error{};

  int64_t approved_revision = 0;
  std::string approved_digest{};
  Signature approved{}, merged{};  // merged.by is set when the merge is ordered, and merged.at when it is done.
  // True from just before helium_diff connects to the target until the outcome is known. If no job is running then,
  // only the target can tell whether the merge has committed.
  bool may_have_committed = false;
  std::string signing_key{};                       // Each attempt to commit gets a new one, as in MergeRecord.
  bool wants_cancel = false, wants_close = false;  // What the user asked for during the merge.

  bool is_open() const { return status != RequestStatus::kMerged && status != RequestStatus::kClosed; }
  bool needs_job() const { return status == RequestStatus::kPreparing || status == RequestStatus::kMerging; }
  // Returns the SHA-256, in hexadecimal, of what a merge would run: the diff, the choices, and the role in its
  // database.
  std::string digest() const;
  bool is_approved() const { return approved_revision == revision && approved_digest == digest(); }
  bool merges_rows() const;
  // Returns true for a merge that leaves some changes on its source.
  bool is_partial_merge() const { return kind == RequestKind::kMerge && (!tables.empty() || !merges_rows()); }
  int64_t conflict_count() const;  // The unresolved conflicts of rows.
};
HELIUM_REQUIRED_FIELDS(MergeRequest, (tenant_id, tenant), id, kind, title, description, source_branch_id,
                       target_branch_id, source_name, target_name, database, role, tables, timestamp, lsn, xid,
                       reverted_request_id, created, creator_key_id, status, revision, run, edit_count,
                       may_copy_protected, rehearsed_revision, updated_at, plan, needs_new_plan,
                       (before_script, scripts.before), (after_script, scripts.after), (migration, choices.migration),
                       (schema_only, choices.is_schema_only), (no_scripts, choices.has_no_scripts),
                       (planted_bug, choices.planted_bug), (with_rows, choices.has_rows_after_migration),
                       (accept, choices.accepted), (resolutions, choices.resolutions),
                       (default_choice, choices.default_choice), result, report_job_id, diff_digest, effects_digest,
                       error, approved_revision, approved_digest, approved, merged, may_have_committed, signing_key,
                       wants_cancel, wants_close)

// Returns the error for a request whose target is no longer on Plan::target_timeline.
Error target_was_replaced(const MergeRequest& request);

// Takes a merge that has committed, or that may have.
MergeRecord record_of(const MergeRequest& request);
// Errors: kInvalidRequest if the choices do not suit each other or the request.
Status check_choices(const MergeRequest& request, const Choices& choices);

// The requests of users.

// Starts a preparation with the source's newest state.
Status request_update(MergeRequest& request);
// Replaces the choices and starts a rehearsal. Does nothing if they are the same.
Status change_choices(MergeRequest& request, Choices choices);
// The caller must have checked that the user is an admin.
Status approve(MergeRequest& request, int64_t revision, Signature approver);
Status request_merge(MergeRequest& request, int64_t revision, bool is_target_protected, const std::string& user);
// These take effect at once, except during a merge, whose outcome must be known first.
Status request_cancel(MergeRequest& request);
Status request_close(MergeRequest& request);

// The reports of jobs. They fail with kCanceled unless `run` is the current one.

Status record_plan(MergeRequest& request, int64_t run, Plan plan);
// `result` is that of helium_diff, in the job `job_id`.
Status record_rehearsal(MergeRequest& request, int64_t run, json result, const std::string& job_id);
// Records that a job has failed. A merge that has not started is ready again, so that it keeps its approval, unless
// `needs_update` says that repeating it cannot help.
Status record_failure(MergeRequest& request, int64_t run, std::string error, bool needs_update = false);
// Checks the approval and the target again. It must be stored before helium_diff starts.
Status record_merge_start(MergeRequest& request, int64_t run, const state::TimelineConfig& target);
// An outcome other than "merged" or "blocked" changes nothing, so that the target is asked.
Status record_merge_result(MergeRequest& request, int64_t run, json result, const std::string& job_id,
                           state::UnixMillis now);
// Records what the target says about an interrupted merge. `has_committed` is nullopt if the target will never answer,
// or has been replaced. `identities` are those in its row of the merge.
Status record_verification(MergeRequest& request, int64_t run, std::optional<bool> has_committed, state::UnixMillis now,
                           MergedIdentities identities = {});

}  // namespace helium::merges
