// Quotes names and values for SQL text in UTF-8. Source: "Lexical Structure" in the PostgreSQL manual.

#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "diff/file/copy_text.h"

namespace helium::diff {

// Returns the name in double quotes, whether or not it needs them.
std::string quote_identifier(std::string_view name);
// Returns "schema"."name".
std::string quote_qualified(std::string_view schema, std::string_view name);
// Returns NULL or a string constant, which means the same with any value of standard_conforming_strings.
std::string quote_literal(const Value& value);
// Returns the text form of a one-dimensional array, for use as a parameter.
std::string array_text(const std::vector<std::string>& elements);

}  // namespace helium::diff
