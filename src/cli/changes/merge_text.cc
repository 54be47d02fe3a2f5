#include "cli/changes/merge_text.h"

#include <fmt/format.h>

#include <algorithm>
#include <vector>
#include <boost/algorithm/string/join.hpp>

#include "cli/colour.h"
#include "cli/remote/api_client.h"

namespace helium::cli {
namespace {

constexpr size_t kShortConflictIdLength = 8;

// A reviewer must see the whole script, so it is never cut.
void add_script_lines(const char* heading, const std::string& script, std::vector<std::string>& lines) {
  if (script.find_first_not_of(" \n") == script.npos) return;
  lines.emplace_back(heading);
  for (size_t start = 0, end = 0; start < script.size(); start = end + 1) {
    end = std::min(script.find('\n', start), script.size());
    lines.push_back("  " + terminal_text(std::string_view(script).substr(start, end - start)));
  }
}

void add_problem_lines(const json& problem, std::vector<std::string>& lines) {
  lines.push_back(paint(Colour::kRed, "Blocked: ") + safe_field(problem, "message"));
  for (const char* field : {"detail", "hint"}) {
    if (const std::string text = safe_field(problem, field); !text.empty()) lines.push_back("  " + text);
  }
}

std::string explain_conflict_kind(const std::string& kind) {
  if (kind == "both_updated") return "both sides changed the row";
  if (kind == "both_inserted") return "both sides inserted a row with this key";
  if (kind == "serial_key") return "both sides took this key from a sequence";
  if (kind == "deleted_in_target") return "the source changed the row, and the target deleted it";
  if (kind == "deleted_in_source") return "the source deleted the row, and the target changed it";
  if (kind == "missing_rows") return "the source deleted rows that the target does not have";
  if (kind == "table_dropped_in_source") return "the source dropped the table, and the target changed its rows";
  if (kind == "column_dropped_in_source") return "the source dropped a column, and the target changed its values";
  if (kind == "column_dropped_in_target") return "the source wrote values to a column that the target dropped";
  if (kind == "table_dropped_in_target") return "the source changed rows of a table that the target dropped";
  return terminal_text(kind);
}

// In an undo, the source is the earlier state, and the target has the later changes.
std::string explain_undo_conflict_kind(const std::string& kind) {
  if (kind == "both_updated") return "the row was changed again later";
  if (kind == "both_inserted") return "the undo would bring the row back, but another row has its key now";
  if (kind == "deleted_in_target") return "the undo would change the row, but it was deleted later";
  if (kind == "deleted_in_source") return "the undo would delete the row, but it was changed later";
  if (kind == "missing_rows") return "the undo would delete rows that were changed or deleted later";
  if (kind == "table_dropped_in_source") return "the undo would drop the table, but its rows were changed later";
  if (kind == "column_dropped_in_source") return "the undo would drop a column, but its values were changed later";
  if (kind == "column_dropped_in_target") return "the undo would write values to a column that was dropped later";
  if (kind == "table_dropped_in_target") return "the undo would change rows of a table that was dropped later";
  return explain_conflict_kind(kind);
}

bool has_equal_change(const json& conflict) {
  if (conflict.at("kind") != "both_updated") return false;
  return std::ranges::any_of(
      conflict.at("conflicting_columns").get<std::vector<std::string>>(),
      [&](const std::string& name) { return conflict.at("source").at(name) == conflict.at("target").at(name); });
}

// Returns a line that says which side decides the conflicting columns that an edit omits, if there are any.
std::string format_omitted_columns(const json& request, const json& conflict) {
  if (conflict.at("source").is_null() || conflict.at("target").is_null()) return "";
  std::vector<std::string> omitted;
  for (const std::string& name : conflict.at("conflicting_columns").get<std::vector<std::string>>()) {
    if (!conflict.at("resolved_values").contains(name)) omitted.push_back(terminal_text(name));
  }
  if (omitted.empty()) return "";
  const bool is_source = field_text(request, "resolve_all") == "source" && conflict.at("kind") != "serial_key";
  return fmt::format("\n  The edit omits {}, so the {} wins there.", fmt::join(omitted, ", "),
                     is_source ? "source" : "target");
}

}  // namespace

std::string describe_merge_request(const json& request) {
  const std::string kind = field_text(request, "kind"), target = safe_field(request, "target_branch_name");
  const std::string tables = terminal_text(boost::join(request.at("tables").get<std::vector<std::string>>(), ", "));
  const std::string of_tables = tables.empty() ? "" : tables + " of ";
  if (kind == "merge")
    return fmt::format("merge {}'{}' into '{}'", of_tables, safe_field(request, "source_branch_name"), target);
  if (kind == "restore_table")
    return fmt::format("return {}'{}' to {}{}", of_tables, target, safe_field(request, "timestamp"),
                       safe_field(request, "lsn"));
  if (kind == "revert_transaction")
    return fmt::format("revert transaction {} in {}'{}'", safe_field(request, "xid"), of_tables, target);
  return fmt::format("revert {} in {}'{}'", safe_field(request, "reverted_merge_request_id"), of_tables, target);
}

std::string format_written_rows(const json& counts) {
  return fmt::format("{} inserted, {} updated, {} deleted", safe_field(counts, "inserted"),
                     safe_field(counts, "updated"), safe_field(counts, "deleted"));
}

std::string format_rehearsal(const json& request, bool omits_first_problem) {
  std::vector<std::string> lines;
  const json result = request.value("result", json::object());
  const auto list = [&](const char* field) { return result.value(field, json::array()); };
  for (const json& each : list("enum_values"))
    add_script_lines("Committed before the merge:", each.get<std::string>(), lines);
  add_script_lines("Migration:", field_text(request, "migration"), lines);
  add_script_lines("Script before the rows:", field_text(request.at("scripts"), "before"), lines);
  add_script_lines("Script after the rows:", field_text(request.at("scripts"), "after"), lines);
  for (const json& each : list("stored_code")) {
    lines.push_back(paint(Colour::kYellow, "Runs later: ") + safe_field(each, "object") + ": " +
                    safe_field(each, "reason"));
  }
  if (!list("tables").empty()) lines.push_back(fmt::format("Rows in '{}':", safe_field(request, "target_branch_name")));
  for (const json& table : list("tables")) {
    std::string line =
        fmt::format("  {}.{}: {}", safe_field(table, "schema"), safe_field(table, "name"), format_written_rows(table));
    if (table.at("equal") != 0)
      line += fmt::format(", {} changed on both sides without a conflict", safe_field(table, "equal"));
    if (table.at("conflicts") != 0)
      line += fmt::format(", {} in conflict ({} unresolved)", safe_field(table, "conflicts"),
                          safe_field(table, "unresolved"));
    lines.push_back(std::move(line));
  }
  if (!list("locks").empty())
    lines.push_back(fmt::format("Locks, which the rehearsal held for {} ms:", safe_field(result, "locked_ms")));
  for (const json& lock : list("locks")) {
    lines.push_back(fmt::format("  {} {}.{}: {}blocks {} ({})", safe_field(lock, "kind"), safe_field(lock, "schema"),
                                safe_field(lock, "name"), lock.at("rewritten") == true ? "is rewritten, and " : "",
                                safe_field(lock, "blocks"), safe_field(lock, "mode")));
  }
  for (const json& risk : list("accepted"))
    lines.push_back(paint(Colour::kYellow, "Accepted risk: ") + safe_field(risk, "message"));
  if (request.contains("resolve_all"))
    lines.push_back(
        fmt::format("The {} wins each conflict that has no resolution.", safe_field(request, "resolve_all")));
  for (const json& each : list("not_merged")) {
    if (each.at("object") == "roles") continue;  // This is true of every merge, and the diff's summary says so.
    lines.push_back(paint(Colour::kYellow, "Not merged: ") + safe_field(each, "object") + ": " +
                    safe_field(each, "reason"));
  }
  const json problems = list("problems");
  for (size_t i = omits_first_problem ? 1 : 0; i < problems.size(); ++i) add_problem_lines(problems[i], lines);
  return boost::join(lines, "\n");
}

std::string format_conflict(const json& request, const json& conflict) {
  const json& all_columns = conflict.at("columns");
  const json& conflicting = conflict.at("conflicting_columns");
  const json& shown = conflicting.empty() ? all_columns : conflicting;
  const bool is_of_row = !conflict.at("key").empty();
  std::string text =
      fmt::format("{} {}.{}{}: {}",
                  paint(Colour::kYellow, "Conflict " + safe_field(conflict, "id").substr(0, kShortConflictIdLength)),
                  safe_field(conflict, "schema"), safe_field(conflict, "table"),
                  is_of_row ? " (" + format_assignments(all_columns, conflict.at("key")) + ")" : "",
                  request.at("kind") == "merge" ? explain_conflict_kind(field_text(conflict, "kind"))
                                                : explain_undo_conflict_kind(field_text(conflict, "kind")));
  if (!is_of_row && !conflicting.empty()) text += "\n  column: " + terminal_text(conflicting[0].get<std::string>());
  if (conflict.at("kind") == "column_dropped_in_target" && conflict.at("choices").size() > 1)
    text += "\n  The target has a new column with this name and type. The choice source writes the values to it.";
  const bool is_merge = request.at("kind") == "merge";
  const std::pair<const char*, std::string> sides[] = {
      {"base", ""},
      {"source", is_merge ? safe_field(request, "source_branch_name") : "earlier"},
      {"target", is_merge ? safe_field(request, "target_branch_name") : "now"}};
  for (const auto& [side, name] : sides) {
    if (!is_of_row) break;
    text += fmt::format("\n  {}{}: {}", side, name.empty() ? "" : " (" + name + ")",
                        conflict.at(side).is_null() ? "no row" : format_assignments(shown, conflict.at(side)));
  }
  if (conflict.at("resolution").is_null() && has_equal_change(conflict))
    text +=
        "\n  Both sides wrote the same value, which may be one change or two. 'helium merge-rule set' decides that.";
  if (const std::string choice = safe_field(conflict, "resolution"); !choice.empty()) text += "\n  resolved: " + choice;
  if (conflict.contains("resolved_values"))
    text += " (" + format_assignments(all_columns, conflict["resolved_values"]) + ")" +
            format_omitted_columns(request, conflict);
  if (conflict.value("stale", false)) text += "\n  The row has changed since this conflict was resolved.";
  return text;
}

}  // namespace helium::cli
