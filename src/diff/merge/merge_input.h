// The input of the jobs "merge" and "migrate" (docs/internals/merge.md). Parsing is pure.

#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "common/base/result.h"
#include "diff/merge/planted_bugs.h"
#include "diff/merge/rows/row_decision.h"
#include "diff/schema/matching.h"

namespace helium::diff::merge {

struct SourceState {
  std::string branch_id, timeline_id, lsn;
};

struct Scripts {
  std::string before, after;  // They run before and after the rows are written.

  bool operator==(const Scripts&) const = default;
};

struct ColumnRule {
  std::string table;  // as for rows::TableFilter, or "*" for all tables
  std::string column;
  Rule rule = Rule::kNone;
};

// A lock on a relation of the target, which has this name before the merge.
struct RelationLock {
  std::string schema, name;
  std::string kind;  // such as "table" or "sequence"
  size_t mode = 0;   // a position in kLockModes (locks.h)
  bool is_rewritten = false;
};

struct WriteCounts {
  int64_t inserted = 0, updated = 0, deleted = 0;

  bool operator==(const WriteCounts&) const = default;
};

// What a partial merge of a branch has done to its copy of the base, or has left out of it (partial_effects.h).
struct PartialEffect {
  enum class Kind {
    kMigratedRows,  // A migration has written `writes` to the table.
    kNewColumn,     // A migration has added the column `text` to the table, and has written no rows there.
    kTakenRows,     // A merge of some tables has taken the table's rows.
    kRepeatedRows,  // The latest migration has written to such a table.
    kMove,          // The schema was merged without the rows of the DataMove `text`, which are in the table.
    kDrop,          // A merge of some tables has dropped a table or a column. `text` is the MigrationSigns::drop.
    kSharedChange,  // Both sides had made the change `text`.
    kRemovedChild,  // The table has lost the partition or child `text`.
  };

  Kind kind = Kind::kMigratedRows;
  bool is_of_target = false;  // The target has the rest of that branch's changes. Otherwise the source has it.
  std::string text{};
  std::string schema{}, table{};  // They are the names in the copy at that time, or empty.
  // These survive a rename, because each copy is a branch of the previous one. The table's OID is 0 if the merge has
  // created the table, until the next partial merge finds it by its name.
  uint32_t table_oid = 0, child_oid = 0;
  int32_t column_number = 0;
  WriteCounts writes{};

  bool operator==(const PartialEffect&) const = default;
};

// from_json() throws the exceptions of nlohmann::json.
void from_json(const nlohmann::json& json, PartialEffect& effect);
void to_json(nlohmann::json& json, const PartialEffect& effect);

struct MergeInput {
  std::string report_file;
  std::string reviewed_report_file;  // If this is set, the default choice covers only the conflicts in that report.
  bool is_rehearsal = true;
  std::string request_id;
  std::string signing_key;  // for the identities in helium.merges
  SourceState source;
  std::string base_request_id;  // The merge that has taken the base, if there is one.

  bool is_undo = false;
  std::string base_lsn = "0/0";  // An undo reverts the commits from source.lsn to this LSN.
  uint64_t reverted_xid = 0;     // It is set if that is one transaction.

  // The request id of the newest row that the caller saw in the target's helium.merges. An empty string means that it
  // saw none. If this is absent, the job does not check it.
  std::optional<std::string> expected_previous;
  // Those of the rehearsal. The job does not check one that is absent.
  std::optional<std::string> expected_diff_digest, expected_effects_digest;
  std::vector<RelationLock> locks;  // The rehearsal took these, so the job takes them first.

  std::optional<schema::Fork> fork;            // of the base and the target
  std::optional<Identities> identities;        // from the base to the target
  bool is_target_base = false;                 // The target is a copy of the base, so it has no changes of its own.
  std::vector<PartialEffect> partial_effects;  // if the base is a copy

  std::string migration;                  // The user's SQL. The diff then starts at the base after this SQL.
  bool migration_changes_schema = false;  // as it did in the base
  std::optional<Scripts> scripts;         // If this is absent, the job generates them.
  bool merges_rows = true;

  std::map<std::string, Resolution> resolutions;  // by conflict id
  std::optional<Choice> default_choice;
  std::vector<ColumnRule> rules;
  std::set<std::string> accepted;  // the kinds of risks that do not block the merge
  std::chrono::milliseconds lock_timeout{};
  MergeBug bug = MergeBug::kNone;
};

// These may throw the exceptions of nlohmann::json, as a JobFunction may. Errors: kInvalid.
Result<MergeInput> parse_merge_input(const nlohmann::json& job);
std::chrono::milliseconds parse_lock_timeout(const nlohmann::json& job);

}  // namespace helium::diff::merge
