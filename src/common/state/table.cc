#include "common/state/table.h"

#include <algorithm>
#include "common/base/check.h"

namespace helium::state {
namespace {

// Returns the width of the text on a terminal, counted as the bytes that are not UTF-8 continuation bytes.
size_t display_width(const std::string& text) {
  return static_cast<size_t>(
      std::ranges::count_if(text, [](char c) { return (static_cast<unsigned char>(c) & 0xC0) != 0x80; }));
}

}  // namespace

std::string format_table(const std::vector<std::string>& header, const std::vector<std::vector<std::string>>& rows) {
  std::vector<std::vector<std::string>> lines = rows;
  lines.insert(lines.begin(), header);
  std::vector<size_t> widths(header.size());
  for (const auto& row : lines) {
    CHECK(row.size() == header.size());
    for (size_t i = 0; i < row.size(); ++i) widths[i] = std::max(widths[i], display_width(row[i]));
  }
  std::string out;
  for (const auto& row : lines) {
    std::string line;
    for (size_t i = 0; i < row.size(); ++i) {
      line += i == 0 ? " " : "  ";
      line += row[i];
      line.append(widths[i] - display_width(row[i]), ' ');
    }
    line.erase(line.find_last_not_of(' ') + 1);
    out += line + "\n";
  }
  return out;
}

}  // namespace helium::state
