// Rows in the text format of PostgreSQL's COPY. A line has one field for each column. Tabs separate the fields, \N is
// NULL, and a backslash escapes itself and control characters. A line here has no final newline.
//
// These functions escape exactly as COPY TO does, so two lines are equal if and only if their values are equal.
// Source: CopyAttributeOutText() in src/backend/commands/copyto.c of PostgreSQL 14 to 19.

#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace helium::diff {

using Value = std::optional<std::string>;  // A value in PostgreSQL's text form, or NULL.
using Values = std::vector<Value>;

// Splits a line into its fields, which stay escaped. An empty line is ambiguous, so the caller gives the number of
// columns. Returns nothing if the line has another number of fields.
std::optional<std::vector<std::string_view>> split_copy_line(std::string_view line, size_t column_count);

Value decode_copy_field(std::string_view field);
std::string encode_copy_field(const Value& value);

// Returns nothing if the line does not have `column_count` fields.
std::optional<Values> decode_copy_line(std::string_view line, size_t column_count);
std::string encode_copy_line(const Values& values);

}  // namespace helium::diff
