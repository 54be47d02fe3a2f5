// The result of the merge job (docs/internals/merge.md), and the explanation of errors that block a merge. It is pure.

#pragma once

#include <cstddef>
#include <cstdint>
#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "diff/base/session.h"
#include "diff/identities/identities.h"
#include "diff/merge/merge_input.h"

namespace helium::diff::merge {

// A reason why the merge cannot be applied. Only `detail` may contain values from rows.
struct Problem {
  std::string kind, message, hint, object, constraint, detail;
  bool is_acceptable = false;  // It is a risk, which the user may accept.
  // What identifies a risk, if its message does not. It leaves out what changes with each write of the target.
  std::vector<std::string> causes;
};

// Numbers of rows that the merge writes to the target.
struct TableOutcome {
  std::string schema, name;
  WriteCounts writes;
  int64_t equal = 0, conflicts = 0, unresolved = 0;
};

struct SequenceOutcome {
  std::string schema, name;
  int64_t from = 0, to = 0;
};

struct NotMerged {
  std::string object, reason;

  bool operator==(const NotMerged&) const = default;
};

// An object that the scripts create or change, and that will later run with the rights of other roles.
struct StoredCode {
  std::string object, reason;
};

struct Outcome {
  std::string_view name;  // "merged", "ready", "blocked" or "already_merged"
  std::optional<uint64_t> xid;
  std::string diff_digest, effects_digest;
  Scripts scripts;
  std::vector<std::string> enum_values;
  std::vector<TableOutcome> tables;
  std::vector<SequenceOutcome> sequences;
  std::vector<Problem> problems;
  std::vector<NotMerged> not_merged;
  std::vector<StoredCode> stored_code;
  std::vector<Problem> accepted;
  std::vector<std::string> unused_resolutions;  // their ids, if the rehearsal has passed
  std::vector<PartialEffect> partial_effects;   // for the copy of the base, including those of the input
  std::vector<RelationLock> locks;
  int64_t locked_ms = 0;
  MergedIdentities identities;
};

// Adds a problem that blocks the merge unless the input accepts its kind.
void add_risk(const MergeInput& input, Outcome& outcome, Problem problem);

// Joins the first few texts for a message, and says how many it left out.
std::string list_briefly(std::vector<std::string> texts);

// Adds counts to the table's entry in Outcome::tables, or appends them.
void add_table_outcome(Outcome& outcome, const TableOutcome& counts);

inline constexpr size_t kMaxListEntries = 1000;  // for each list in the result. The totals count all tables.

nlohmann::json to_json(const Outcome& outcome);

// Returns the start of UTF-8 text, which has at most `max_bytes` bytes and ends between two characters.
std::string_view cut_text(std::string_view text, size_t max_bytes);

// Returns whether another transaction caused the error, so that a new attempt may succeed.
bool is_lock_error(const SqlError& error);

// Says whose SQL has failed.
enum class SqlOrigin { kMerge, kScript, kMigration };

// Explains an error of the server. `activity` says what the merge did, such as "write the rows". Returns nothing if the
// merge's content did not cause the error, as with a full disk or a shutdown.
std::optional<Problem> explain_error(const SqlError& error, std::string_view activity, SqlOrigin origin);

// Replaces a hint that speaks of two branches, because an undo has only one.
void reword_for_undo(Problem& problem);

}  // namespace helium::diff::merge
