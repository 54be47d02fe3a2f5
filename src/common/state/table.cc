#include "common/state/table.h"

#include <algorithm>
#include "common/base/check.h"
#include "common/base/output.h"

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

std::string cell_text(const nlohmann::json& value) {
  return value.is_string() ? value.get<std::string>() : value.is_null() ? "-" : value.dump();
}

Column::Column(const char* heading, const char* field, Format format)
    : Column(heading, [=](const nlohmann::json& object) { return format(object.value(field, nlohmann::json())); }) {}

std::string format_list(const nlohmann::json& list, const Columns& columns) {
  std::vector<std::string> header;
  std::vector<std::vector<std::string>> rows(list.size());
  for (const Column& column : columns) {
    header.push_back(column.title);
    for (size_t i = 0; i < rows.size(); ++i) rows[i].push_back(column.text_of(list[i]));
  }
  return format_table(header, rows);
}

Status print_json(const nlohmann::json& value) {
  print_line("{}", value.dump(2, ' ', false, nlohmann::json::error_handler_t::replace));
  return {};
}

Status print_list(const nlohmann::json& list, bool as_json, const Columns& columns) {
  if (as_json) return print_json(list);
  print_to(stdout, "{}", format_list(list, columns));
  return {};
}

}  // namespace helium::state
