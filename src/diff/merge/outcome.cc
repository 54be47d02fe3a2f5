#include "diff/merge/outcome.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <set>

#include "diff/merge/locks.h"

namespace helium::diff::merge {
namespace {

constexpr size_t kMaxProblemTextBytes = 2000;

template <typename T, typename Convert>
nlohmann::json bounded_list(const std::vector<T>& entries, Convert convert) {
  nlohmann::json list = nlohmann::json::array();
  for (size_t i = 0; i < entries.size() && i < kMaxListEntries; ++i) list.push_back(convert(entries[i]));
  return list;
}

nlohmann::json counts_json(const TableOutcome& table) {
  return {{"inserted", table.writes.inserted}, {"updated", table.writes.updated},
          {"deleted", table.writes.deleted},   {"equal", table.equal},
          {"conflicts", table.conflicts},      {"unresolved", table.unresolved}};
}

nlohmann::json problem_json(const Problem& problem) {
  nlohmann::json json = {
      {"kind", problem.kind}, {"message", cut_text(problem.message, kMaxProblemTextBytes)}, {"hint", problem.hint}};
  if (!problem.object.empty()) json["object"] = problem.object;
  if (!problem.constraint.empty()) json["constraint"] = problem.constraint;
  if (!problem.detail.empty()) json["detail"] = cut_text(problem.detail, kMaxProblemTextBytes);
  if (problem.is_acceptable) json["acceptable"] = true;
  return json;
}

// Source of the codes: appendix A of the PostgreSQL manual.
std::string constraint_hint(const std::string& sqlstate) {
  if (sqlstate == "23503" || sqlstate == "23001") {
    return "One branch refers to a row that the other branch deleted or changed. Restore that row or remove the "
           "reference on either branch, and merge again. If you selected tables, select both tables of the key.";
  }
  if (sqlstate == "23505" || sqlstate == "23P01") {
    return "Both branches use the same value in different rows. Change one of the rows, and merge again. "
           "If rows have exchanged a published replica identity, pass those statements with --migration FILE.";
  }
  return "The rows of one branch do not satisfy a constraint of the other, or the combined columns of a row do not. "
         "Change the row or the constraint, and merge again.";
}

}  // namespace

nlohmann::json to_json(const Outcome& outcome) {
  TableOutcome total;
  for (const TableOutcome& table : outcome.tables) {
    total.writes.inserted += table.writes.inserted;
    total.writes.updated += table.writes.updated;
    total.writes.deleted += table.writes.deleted;
    total.equal += table.equal;
    total.conflicts += table.conflicts;
    total.unresolved += table.unresolved;
  }
  nlohmann::json json = {
      {"outcome", outcome.name}, {"enum_values", outcome.enum_values}, {"totals", counts_json(total)}};
  if (outcome.xid) json["xid"] = *outcome.xid;
  json["scripts"] = {{"before", outcome.scripts.before}, {"after", outcome.scripts.after}};
  json["tables"] = bounded_list(outcome.tables, [](const TableOutcome& table) {
    nlohmann::json entry = counts_json(table);
    entry["schema"] = table.schema;
    entry["name"] = table.name;
    return entry;
  });
  json["sequences"] = bounded_list(outcome.sequences, [](const SequenceOutcome& sequence) {
    return nlohmann::json{{"schema", sequence.schema},
                          {"name", sequence.name},
                          {"from", std::to_string(sequence.from)},
                          {"to", std::to_string(sequence.to)}};
  });
  json["problems"] = bounded_list(outcome.problems, problem_json);
  json["accepted"] = bounded_list(outcome.accepted, problem_json);
  json["locks"] = bounded_list(outcome.locks, [](const RelationLock& lock) {
    return nlohmann::json{{"schema", lock.schema},
                          {"name", lock.name},
                          {"kind", lock.kind},
                          {"mode", kLockModes[lock.mode].name},
                          {"blocks", kLockModes[lock.mode].blocks},
                          {"rewritten", lock.is_rewritten}};
  });
  if (!outcome.partial_effects.empty()) json["partial_effects"] = outcome.partial_effects;
  if (!outcome.unused_resolutions.empty()) json["unused_resolutions"] = outcome.unused_resolutions;
  json["locked_ms"] = outcome.locked_ms;
  json["identities"] = outcome.identities;
  json["not_merged"] = bounded_list(outcome.not_merged, [](const NotMerged& entry) {
    return nlohmann::json{{"object", entry.object}, {"reason", entry.reason}};
  });
  json["stored_code"] = bounded_list(outcome.stored_code, [](const StoredCode& entry) {
    return nlohmann::json{{"object", entry.object}, {"reason", entry.reason}};
  });
  json["diff_digest"] = outcome.diff_digest;
  json["effects_digest"] = outcome.effects_digest;
  return json;
}

void add_risk(const MergeInput& input, Outcome& outcome, Problem problem) {
  if (input.accepted.contains(problem.kind)) {
    for (const std::string& cause :
         problem.causes)  // An approval covers all of them, but the message lists only a few.
      if (!problem.message.contains(cause)) problem.message += "; also: " + cause;
    return outcome.accepted.push_back(std::move(problem));
  }
  std::string option = problem.kind;
  std::ranges::replace(option, '_', '-');
  problem.hint += fmt::format(" To accept the risk instead, pass --accept {}.", option);
  problem.is_acceptable = true;
  outcome.problems.push_back(std::move(problem));
}

std::string list_briefly(std::vector<std::string> texts) {
  constexpr size_t kListed = 5;
  std::set<std::string> seen;
  std::erase_if(texts, [&](const std::string& text) { return !seen.insert(text).second; });
  std::string list;
  for (size_t i = 0; i < texts.size() && i < kListed; ++i)
    list += (i == 0 ? "" : i + 1 == texts.size() ? " and " : ", ") + texts[i];
  return texts.size() > kListed ? fmt::format("{} and {} more", list, texts.size() - kListed) : list;
}

std::string_view cut_text(std::string_view text, size_t max_bytes) {
  if (text.size() <= max_bytes) return text;
  while (max_bytes > 0 && (text[max_bytes] & 0xC0) == 0x80) --max_bytes;
  return text.substr(0, max_bytes);
}

void add_table_outcome(Outcome& outcome, const TableOutcome& counts) {
  for (TableOutcome& table : outcome.tables) {
    if (table.name != counts.name || table.schema != counts.schema) continue;
    table.writes.inserted += counts.writes.inserted;
    table.writes.updated += counts.writes.updated;
    table.writes.deleted += counts.writes.deleted;
    table.equal += counts.equal;
    table.conflicts += counts.conflicts;
    table.unresolved += counts.unresolved;
    return;
  }
  outcome.tables.push_back(counts);
}

bool is_lock_error(const SqlError& error) {
  return error.sqlstate == "55P03" || error.sqlstate == "40P01" || error.sqlstate == "40001";
}

std::optional<Problem> explain_error(const SqlError& error, std::string_view activity, SqlOrigin origin) {
  const std::string_view error_class = std::string_view(error.sqlstate).substr(0, 2);
  for (const std::string_view other : {"", "08", "40", "53", "57", "58", "XX"}) {
    if (error_class == other) return std::nullopt;
  }
  if (is_lock_error(error) || (error.sqlstate == "25006" && origin == SqlOrigin::kMerge)) return std::nullopt;

  Problem problem{.message = fmt::format("could not {}: {}", activity, error.message),
                  .object = error.table.empty() ? "" : error.schema + "." + error.table,
                  .constraint = error.constraint,
                  .detail = error.detail};
  if (error_class == "23") {
    problem.kind = "constraint";
    problem.hint = origin == SqlOrigin::kMigration ? "Change the migration so that it also suits these rows."
                                                   : constraint_hint(error.sqlstate);
  } else if (error.sqlstate == "42501" &&
             !(origin == SqlOrigin::kScript && error.message.contains("row-level security"))) {
    problem.kind = "permission";
    problem.hint = "Merge as a role that owns the changed tables and sequences, and that may create schemas. "
                   "A merge is never a superuser, so make a change that needs one in the target yourself first.";
  } else if (origin == SqlOrigin::kMigration) {
    problem.kind = "migration";
    problem.hint =
        "Correct the migration, and leave out what earlier merges have brought. It runs in one transaction, so it cannot use an enum value that it has added. Run CREATE INDEX CONCURRENTLY on the target yourself, and write IF NOT EXISTS in the file instead.";
  } else if (origin == SqlOrigin::kScript) {
    problem.kind = "script";
    problem.hint = "Helium generated that script. Pass the statements that changed the schema with --migration FILE.";
  } else if (error_class == "22") {
    problem.kind = "invalid_value";
    problem.hint = "Correct the edited value, or give the column the same type on both branches.";
  } else if (error_class == "P0") {  // A function of the application raised it, such as a constraint trigger.
    problem.kind = "constraint";
    problem.hint = constraint_hint(error.sqlstate);
  } else {
    problem.kind = "unsupported";
  }
  if (error_class == "22" || error_class == "P0") {  // These messages often quote a value.
    problem.message = fmt::format("could not {}: {}", activity,
                                  error_class == "22" ? "a value is not valid" : "a function raised an error");
    problem.detail = error.message;
  }
  return problem;
}

void reword_for_undo(Problem& problem) {
  if (problem.kind == "conflicts") {
    problem.hint = "Choose the earlier version (source) or the current one (target) for each conflict.";
  } else if (problem.hint == constraint_hint("23503") || (problem.kind == "cascade" && !problem.constraint.empty())) {
    problem.hint =
        "The undo would leave rows that refer to a missing row. If you named tables, name both tables of the foreign "
        "key. Otherwise change or delete the referring rows first.";
  } else if (problem.kind == "constraint") {
    problem.hint =
        "The earlier values violate a constraint, given the rows and constraints that exist now. Change the current "
        "row or the constraint, and try again.";
  } else if (problem.kind == "schema_conflict") {
    problem.hint = "The object was changed again later. Revert that change first.";
  } else if (problem.kind == "other_key") {
    problem.hint = "Give the table the primary key that it had before, and try again.";
  }
}

}  // namespace helium::diff::merge
