#include "proxy/postgrest/sql_text.h"

#include <cstdint>

namespace helium::postgrest {

std::string quote_name(std::string_view name) {
  std::string text = "\"";
  for (const char c : name) text.append(c == '"' ? 2 : 1, c);
  return text + '"';
}

std::string quote_names(const Names& names) {
  Names quoted;
  for (const std::string& name : names) quoted.push_back(quote_name(name));
  return join(quoted, ", ");
}

std::string column_of(std::string_view alias, std::string_view column) {
  return quote_name(alias) + "." + quote_name(column);
}

std::string array_literal(const Names& values) {
  std::string text = "{";
  for (const std::string& value : values) {
    text += text.size() > 1 ? ",\"" : "\"";
    for (const char c : value) text.append(c == '"' || c == '\\', '\\') += c;
    text += '"';
  }
  return text + "}";
}

std::string where_clause(const Names& conditions) {
  return conditions.empty() ? "" : " WHERE " + join(conditions, " AND ");
}

std::string SqlBuilder::parameter(std::string value) {
  if (parameters_.size() == UINT16_MAX) reject(400, "PGRST100", "The request has too many values");
  parameters_.push_back(std::move(value));
  return "$" + std::to_string(parameters_.size());
}

std::string SqlBuilder::shared_parameter(const std::string& value, const std::string& type) {
  std::string& placeholder = shared_[type + " " + value];
  if (placeholder.empty()) placeholder = parameter(value) + "::" + type;
  return placeholder;
}

std::string SqlBuilder::counted(std::string part) {
  constexpr size_t kCountedBytesMax = 2 << 20;
  counted_bytes_ += part.size();
  if (counted_bytes_ > kCountedBytesMax) reject(400, "PGRST100", "The request is too complex");
  return part;
}

}  // namespace helium::postgrest
