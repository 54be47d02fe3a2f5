#include "cli/changes/diff_text.h"

#include <fmt/format.h>

#include <algorithm>
#include <vector>
#include <boost/algorithm/string/join.hpp>

#include "cli/colour.h"
#include "cli/remote/api_client.h"
#include "common/base/text/utf8_prefix.h"

namespace helium::cli {
namespace {

constexpr size_t kValueBytesShown = 120, kContextBytesShown = 20;
constexpr size_t kMarkdownBytesMax = 60'000;  // GitHub accepts comments of up to 65,536 characters.

// Returns the length and the code point of the UTF-8 character that starts `text`, or a length of 0 if it is invalid.
std::pair<size_t, uint32_t> first_character(std::string_view text) {
  const auto lead = static_cast<unsigned char>(text[0]);
  if (lead < 0x80) return {1, lead};
  const size_t length = lead >= 0xf8 ? 0 : lead >= 0xf0 ? 4 : lead >= 0xe0 ? 3 : lead >= 0xc0 ? 2 : 0;
  if (length == 0 || text.size() < length) return {0, lead};
  uint32_t code = lead & (0x7fu >> length);
  for (size_t i = 1; i < length; ++i) {
    if ((static_cast<unsigned char>(text[i]) & 0xc0) != 0x80) return {0, lead};
    code = code << 6 | (static_cast<unsigned char>(text[i]) & 0x3fu);
  }
  constexpr uint32_t kSmallest[] = {0, 0, 0x80, 0x800, 0x10000};
  if (code < kSmallest[length]) return {0, lead};
  return {length, code};
}

// True for DEL, the C1 controls, and Unicode's line separators and bidirectional formatting characters.
bool is_unsafe_above_c0(uint32_t code) {
  return (code >= 0x7f && code < 0xa0) || code == 0x61c || code == 0x200e || code == 0x200f ||
         (code >= 0x2028 && code <= 0x202e) || (code >= 0x2066 && code <= 0x2069);
}

std::string count_of(uint64_t count, std::string_view noun) {
  return fmt::format("{} {}{}", count, noun, count == 1 ? "" : "s");
}

std::vector<std::string> lines_of(const std::string& text) {
  std::vector<std::string> lines;
  for (size_t start = 0, end = 0; start < text.size(); start = end + 1) {
    end = std::min(text.find('\n', start), text.size());
    std::string line;
    for (const char each : text.substr(start, end - start)) line += each == '\t' ? "    " : std::string(1, each);
    lines.push_back(terminal_text(line));
  }
  return lines;
}

char sign_of(const json& change) { return change == "added" ? '+' : change == "removed" ? '-' : '~'; }

std::string painted_by_sign(const std::string& line) {
  if (line.starts_with('+')) return paint(Colour::kGreen, line);
  if (line.starts_with('-')) return paint(Colour::kRed, line);
  return line.starts_with('~') ? paint(Colour::kYellow, line) : line;
}

// Lines that both definitions begin or end with are shown only next to the lines that differ.
std::vector<std::string> schema_change_lines(const json& change) {
  constexpr size_t kContextLines = 2;
  std::string title =
      fmt::format("{} {} {}", sign_of(change.at("change")), safe_field(change, "kind"), safe_field(change, "name"));
  if (change.contains("old_name")) title += fmt::format(" (renamed from {})", safe_field(change, "old_name"));
  const std::vector<std::string> before = lines_of(field_text(change, "old_definition")),
                                 after = lines_of(field_text(change, "new_definition"));
  const size_t shorter = std::min(before.size(), after.size());
  size_t head = 0, tail = 0;
  while (head < shorter && before[head] == after[head]) ++head;
  while (head + tail < shorter && before[before.size() - 1 - tail] == after[after.size() - 1 - tail]) ++tail;
  std::vector<std::string> lines{title};
  const auto add = [&](const char* prefix, const std::vector<std::string>& from, size_t begin, size_t end) {
    for (size_t i = begin; i < end; ++i) lines.push_back(prefix + from[i]);
  };
  add("    ", after, head - std::min(head, kContextLines), head);
  add("-   ", before, head, before.size() - tail);
  add("+   ", after, head, after.size() - tail);
  add("    ", after, after.size() - tail, after.size() - tail + std::min(tail, kContextLines));
  return lines;
}

std::string format_state(const json& state) {
  if (state.value("is_merge_base", false)) return "the merge base@" + safe_field(state, "lsn");
  return safe_field(state, "branch_name") + "@" + safe_field(state, state.contains("timestamp") ? "timestamp" : "lsn");
}

// Leaves out a long beginning that both values share, so that the difference is visible.
std::string format_change(const std::string& column, json before, json after) {
  if (before.is_string() && after.is_string()) {
    const std::string old_text = before.get<std::string>(), new_text = after.get<std::string>();
    const auto common = static_cast<size_t>(std::ranges::mismatch(old_text, new_text).in1 - old_text.begin());
    if (common > kValueBytesShown - kContextBytesShown) {
      const size_t skipped = utf8_prefix(old_text, common - kContextBytesShown).size();
      before = "..." + old_text.substr(skipped);
      after = "..." + new_text.substr(skipped);
    }
  }
  return fmt::format("{}: {} -> {}", terminal_text(column), paint(Colour::kRed, format_value(before)),
                     paint(Colour::kGreen, format_value(after)));
}

std::vector<std::string> table_lines(const json& diff) {
  size_t width = 0;
  for (const json& table : diff.at("tables")) width = std::max(width, safe_field(table, "name").size());
  std::vector<std::string> lines;
  for (const json& table : diff.at("tables")) {
    std::vector<std::string> counts;
    for (const std::string change : {"added", "changed", "removed"}) {
      if (const auto count = table.at("rows_" + change).get<uint64_t>())
        counts.push_back(fmt::format("{} {}", count, change));
    }
    lines.push_back(fmt::format("  {:{}}  {}", safe_field(table, "name"), width, boost::join(counts, ", ")));
  }
  return lines;
}

std::vector<std::string> not_compared_lines(const json& diff) {
  std::vector<std::string> lines;
  for (const json& each : diff.at("not_compared")) {
    const std::string name = safe_field(each, "name");
    lines.push_back(fmt::format("Not compared: {}{}", name.empty() ? "" : name + ": ", safe_field(each, "reason")));
  }
  return lines;
}

std::string totals_line(const json& diff) {
  const auto count = [&](const char* name) { return diff.at("summary").at(name).get<uint64_t>(); };
  const bool is_schema_only = diff.value("schema_only", false);
  if (!has_differences(diff)) return is_schema_only ? "No schema changes." : "No differences.";
  const std::string schema = count_of(count("schema_changes"), "schema change");
  if (is_schema_only) return schema + ".";
  const size_t sequences = diff.at("sequences").size();
  return fmt::format("{}; {} added, {} changed and {} removed in {}{}.", schema, count_of(count("rows_added"), "row"),
                     count("rows_changed"), count("rows_removed"), count_of(count("tables_changed"), "table"),
                     sequences == 0 ? "" : "; " + count_of(sequences, "changed sequence"));
}

}  // namespace

std::string terminal_text(std::string_view text) {
  std::string safe;
  while (!text.empty()) {
    const auto [length, code] = first_character(text);
    if (code == '\n' || code == '\t' || code == '\r')
      safe += code == '\n' ? "\\n" : code == '\t' ? "\\t" : "\\r";
    else if (length == 0 || code < 0x20 || code == 0x7f)
      safe += fmt::format("\\x{:02x}", code);
    else if (is_unsafe_above_c0(code))
      safe += fmt::format("\\u{:04x}", code);
    else
      safe += text.substr(0, length);
    text.remove_prefix(std::max<size_t>(length, 1));
  }
  return safe;
}

std::string shortened(std::string_view text, size_t bytes_max) {
  return std::string(utf8_prefix(text, bytes_max)) + (text.size() > bytes_max ? "..." : "");
}

std::string terminal_json(const json& value, int indent) {
  const std::string dumped = value.dump(indent, ' ', false, json::error_handler_t::replace);
  std::string safe;
  for (std::string_view rest = dumped; !rest.empty();) {
    const auto [length, code] = first_character(rest);
    if (is_unsafe_above_c0(code))
      safe += fmt::format("\\u{:04x}", code);
    else
      safe += rest.substr(0, length);
    rest.remove_prefix(std::max<size_t>(length, 1));
  }
  return safe;
}

std::string format_value(const json& value) {
  if (value.is_null()) return "NULL";
  const std::string text = shortened(value.get<std::string>(), kValueBytesShown);
  if (!text.empty() && text.find_first_not_of("-.0123456789", 0) == text.npos) return text;
  std::string quoted;
  for (const char each : text) quoted.append(each == '\'' ? 2 : 1, each);
  return "'" + terminal_text(quoted) + "'";
}

std::string format_heading(const json& diff) {
  return fmt::format("From {} to {}, database {}", format_state(diff.at("from")), format_state(diff.at("to")),
                     safe_field(diff, "database_name"));
}

bool has_differences(const json& diff) {
  return !diff.at("schema_changes").empty() || !diff.at("tables").empty() || !diff.at("sequences").empty();
}

std::string format_summary(const json& diff) {
  std::vector<std::string> lines = table_lines(diff);
  for (const std::string& line : not_compared_lines(diff)) lines.push_back(paint(Colour::kFaint, line));
  lines.push_back(totals_line(diff));
  return boost::join(lines, "\n");
}

std::string format_schema_change(const json& change) {
  std::vector<std::string> lines = schema_change_lines(change);
  for (std::string& line : lines) line = painted_by_sign(line);
  return boost::join(lines, "\n");
}

std::string format_sequence(const json& sequence) {
  return fmt::format("{} sequence {}", paint(Colour::kYellow, "~"),
                     format_change(field_text(sequence, "name"), sequence.at("old_value"), sequence.at("new_value")));
}

std::string format_row(const json& table, const json& row) {
  const char sign = sign_of(row.at("change"));
  if (sign != '~') {
    const auto count = row.at("count").get<uint64_t>();
    return painted_by_sign(fmt::format("{} {}{}", sign,
                                       format_assignments(table.at("columns"), row.at(sign == '+' ? "new" : "old")),
                                       count == 1 ? "" : fmt::format(" ({} times)", count)));
  }
  std::vector<std::string> changes;
  for (const json& each : row.at("changed_columns")) {
    const std::string name = each.get<std::string>();
    changes.push_back(format_change(name, row.at("old").at(name), row.at("new").at(name)));
  }
  return painted_by_sign("~ " + format_assignments(table.at("key"), row.at("new"))) + "  " + boost::join(changes, ", ");
}

// Every name is inside the code block. Each of its lines begins with a sign, a word or four spaces, or with two spaces
// and a table's name, which is quoted if it has a backtick. So no line can end the block.
std::string format_markdown(const json& diff) {
  std::vector<std::string> lines{format_heading(diff)};
  for (const json& change : diff.at("schema_changes")) {
    lines.emplace_back();
    for (const std::string& line : schema_change_lines(change)) lines.push_back(line);
  }
  for (const std::vector<std::string>& section : {table_lines(diff), not_compared_lines(diff)}) {
    if (!section.empty()) lines.emplace_back();
    lines.insert(lines.end(), section.begin(), section.end());
  }
  const std::string block = boost::join(lines, "\n");
  return fmt::format(
      "**{}**\n\n```diff\n{}\n```{}", totals_line(diff), shortened(block, kMarkdownBytesMax),
      block.size() > kMarkdownBytesMax ? "\n\nThe rest is left out. `helium diff` shows all of it." : "");
}

std::string format_row_history(const json& history) {
  const json& versions = history.at("versions");
  std::vector<std::string> lines;
  for (size_t i = 0; i < versions.size(); ++i) {
    const json& version = versions[i];
    std::string title =
        version.at("lsn").is_null() ? "Before the retained history" : safe_field(version, "committed_at");
    if (!version.at("xid").is_null()) title += "  transaction " + safe_field(version, "xid");
    if (!version.at("lsn").is_null()) title += (title.empty() ? "LSN " : "  LSN ") + safe_field(version, "lsn");
    lines.push_back(paint(Colour::kFaint, title));
    const json older = i + 1 < versions.size() ? versions[i + 1].at("values") : json();
    if (version.at("change") == "removed") {
      lines.push_back(painted_by_sign("- the row was deleted"));
    } else if (version.at("change") == "changed" && older.is_object()) {
      std::vector<std::string> changes;
      for (const json& each : version.at("changed_columns")) {
        const std::string name = each.get<std::string>();
        changes.push_back(format_change(name, older.value(name, json()), version.at("values").at(name)));
      }
      lines.push_back(painted_by_sign("~ ") +
                      (changes.empty() ? "a column that was dropped since" : boost::join(changes, ", ")));
    } else {
      const char sign = version.at("change") == "unknown" ? ' ' : sign_of(version.at("change"));
      lines.push_back(
          painted_by_sign(fmt::format("{} {}", sign, format_assignments(history.at("columns"), version.at("values")))));
    }
  }
  const std::string end = field_text(history, "end");
  if (versions.empty())
    lines.push_back(
        "No row with this key was found. If there was one, name a time at which it existed, with --branch BRANCH@TIME.");
  else if (end == "limit")
    lines.push_back("There may be older versions. Raise --limit, or start earlier with --branch BRANCH@TIME.");
  else if (end == "retention")
    lines.push_back("Older history has expired, or you may not read it.");
  return boost::join(lines, "\n");
}

std::string safe_field(const json& object, const char* name) { return terminal_text(field_text(object, name)); }

std::string format_assignments(const json& names, const json& values) {
  std::vector<std::string> parts;
  for (const json& each : names) {
    const std::string name = (each.is_object() ? each.at("name") : each).get<std::string>();
    if (values.contains(name)) parts.push_back(terminal_text(name) + "=" + format_value(values[name]));
  }
  return boost::join(parts, ", ");
}

}  // namespace helium::cli
