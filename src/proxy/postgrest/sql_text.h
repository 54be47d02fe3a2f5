// Builds the text and the parameters of SQL statements. Everything here is pure, and errors are thrown.

#pragma once

#include <map>

#include "proxy/postgrest/message.h"

namespace helium::postgrest {

struct Statement {
  std::string text;
  Names parameters{};  // in text format
};
// The values of a result's row, in text format.
using Row = std::vector<std::optional<std::string>>;

std::string quote_name(std::string_view name);
// Returns the quoted names, separated by commas.
std::string quote_names(const Names& names);
// Returns `alias`.`column`, with both quoted.
std::string column_of(std::string_view alias, std::string_view column);
// Returns the text format of an array with these elements.
std::string array_literal(const Names& values);
// Returns " WHERE a AND b", or an empty string if there are no conditions.
std::string where_clause(const Names& conditions);

// Collects the parameters of one statement, and limits its size.
class SqlBuilder {
 public:
  // Returns the placeholder of a new parameter, such as "$1". The statement must use it.
  std::string parameter(std::string value);
  // Returns the same placeholder for the same value and type, so that GROUP BY and ORDER BY find equal expressions.
  std::string shared_parameter(const std::string& value, const std::string& type);
  // Counts a part of the statement, and returns it. A short request can repeat a part very often, so the total size is
  // limited.
  std::string counted(std::string part);
  Statement finish(std::string text) { return {std::move(text), std::move(parameters_)}; }

 private:
  Names parameters_;
  std::map<std::string, std::string> shared_;
  size_t counted_bytes_ = 0;
};

}  // namespace helium::postgrest
