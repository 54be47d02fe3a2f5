// Formats tables for a terminal. It is pure.

#pragma once

#include <string>
#include <vector>

namespace helium::state {

// Formats a table whose columns are as wide as their widest cell. There is one space before the first column, two
// between columns, and none at the end of a line. Every row must have as many cells as the header.
std::string format_table(const std::vector<std::string>& header, const std::vector<std::vector<std::string>>& rows);

}  // namespace helium::state
