// Formats the API's diffs and row histories for a terminal. The functions do no I/O, and return text without a final
// newline. They escape every name and value, because those come from a database. A missing field throws
// nlohmann::json::exception.
#pragma once

#include <nlohmann/json.hpp>
#include <string>
#include <string_view>

namespace helium::cli {

using nlohmann::json;

// Replaces control characters, characters that change the direction of text, and invalid UTF-8 with escapes such as
// \n, \x1b and \u202e.
std::string terminal_text(std::string_view text);
// Returns terminal_text() of a field, or an empty string if it is missing or null.
std::string safe_field(const json& object, const char* name);
// Cuts text that is longer than `bytes_max` bytes, and marks the cut with "...".
std::string shortened(std::string_view text, size_t bytes_max);
// Serializes JSON for output, with the same characters escaped as in terminal_text().
std::string terminal_json(const json& value, int indent = -1);

// Returns NULL, a number as it is, or other text in single quotes. Long text is cut.
std::string format_value(const json& value);
// Returns "a=1, b=2" for those columns that `values` has. `names` lists strings, or objects with a "name".
std::string format_assignments(const json& names, const json& values);
// Returns the line that names the two states and the database.
std::string format_heading(const json& diff);
// Returns a line for each changed table, what was not compared, and the totals.
std::string format_summary(const json& diff);
std::string format_schema_change(const json& change);
std::string format_sequence(const json& sequence);
// Returns one line: "+" or "-" with all columns, or "~" with the key and the changed columns.
std::string format_row(const json& table, const json& row);
// Returns the summary and the schema changes as Markdown, without any row data, for a comment on a pull request.
std::string format_markdown(const json& diff);
bool has_differences(const json& diff);

std::string format_row_history(const json& history);

}  // namespace helium::cli
