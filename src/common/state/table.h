// Formats tables for a terminal. The functions are thread safe.

#pragma once

#include <string>
#include <vector>
#include <functional>
#include "common/base/result.h"
#include "common/base/text/json.h"

namespace helium::state {

// Formats a table whose columns are as wide as their widest cell. There is one space before the first column, two
// between columns, and none at the end of a line. Every row must have as many cells as the header.
std::string format_table(const std::vector<std::string>& header, const std::vector<std::vector<std::string>>& rows);

// Returns a string without its quotes, "-" for null, and any other value as JSON.
std::string cell_text(const nlohmann::json& value);

// A column of a table that has one row for each JSON object of a list.
struct Column {
  using Format = std::function<std::string(const nlohmann::json&)>;
  // `format` gets the value of the field, which is null if the field is missing.
  Column(const char* heading, const char* field, Format format = cell_text);
  Column(const char* heading, Format format_object) : title(heading), text_of(std::move(format_object)) {}

  std::string title;
  Format text_of;
};
using Columns = std::vector<Column>;

std::string format_list(const nlohmann::json& list, const Columns& columns);
// These print a command's result on stdout, and always succeed. Bytes that are not valid UTF-8 are replaced in JSON.
Status print_json(const nlohmann::json& value);
Status print_list(const nlohmann::json& list, bool as_json, const Columns& columns);

}  // namespace helium::state
