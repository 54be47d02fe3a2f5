#include "diff/file/copy_text.h"

namespace helium::diff {
namespace {

// The character at each position of the first text is written as a backslash and the same position of the second.
constexpr std::string_view kEscapedCharacters = "\b\f\n\r\t\v\\";
constexpr std::string_view kEscapeLetters = "bfnrtv\\";

}  // namespace

std::optional<std::vector<std::string_view>> split_copy_line(std::string_view line, size_t column_count) {
  std::vector<std::string_view> fields;
  if (column_count == 0) return line.empty() ? std::optional(fields) : std::nullopt;
  fields.reserve(column_count);
  while (fields.size() < column_count) {
    const size_t tab = line.find('\t');
    fields.push_back(line.substr(0, tab));
    if (tab == std::string_view::npos) {
      if (fields.size() == column_count) return fields;
      break;
    }
    line.remove_prefix(tab + 1);
  }
  return std::nullopt;
}

Value decode_copy_field(std::string_view field) {
  if (field == "\\N") return std::nullopt;
  std::string text;
  text.reserve(field.size());
  for (size_t backslash; (backslash = field.find('\\')) != std::string_view::npos && backslash + 1 < field.size();) {
    text += field.substr(0, backslash);
    const size_t known = kEscapeLetters.find(field[backslash + 1]);
    text += known == std::string_view::npos ? field[backslash + 1] : kEscapedCharacters[known];
    field.remove_prefix(backslash + 2);
  }
  text += field;
  return text;
}

std::string encode_copy_field(const Value& value) {
  if (!value) return "\\N";
  std::string field;
  field.reserve(value->size());
  for (const char c : *value) {
    if (c != '\\' && (c < '\b' || c > '\r')) {
      field += c;
    } else {
      field += '\\';
      field += kEscapeLetters.at(kEscapedCharacters.find(c));
    }
  }
  return field;
}

std::optional<Values> decode_copy_line(std::string_view line, size_t column_count) {
  const auto fields = split_copy_line(line, column_count);
  if (!fields) return std::nullopt;
  Values values;
  values.reserve(column_count);
  for (const std::string_view field : *fields) values.push_back(decode_copy_field(field));
  return values;
}

std::string encode_copy_line(const Values& values) {
  std::string line;
  for (size_t i = 0; i < values.size(); ++i) {
    if (i > 0) line += '\t';
    line += encode_copy_field(values[i]);
  }
  return line;
}

}  // namespace helium::diff
