// Helpers for SQL text that people read.

#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "diff/base/quote.h"

namespace helium::diff::schema {

// Quotes a name only if it needs quotes, as quote_ident() does.
std::string identifier(std::string_view name);

// Returns the text as one line of comment. Line breaks become spaces, so that a name cannot end the comment.
std::string comment_line(std::string_view text);

std::string join(const std::vector<std::string>& items, std::string_view separator = ", ");

// Returns an expression for the text of a column's value as COPY writes it. A cast to text can give another text.
std::string text_of_column(const std::string& name);

// Compares two definitions that PostgreSQL has printed. PostgreSQL prints some expressions differently after it has
// parsed its own output: it moves the cast of an ARRAY[] to the elements, and it flattens nested AND and OR. This
// function treats those forms as equal.
bool is_same_sql(std::string_view a, std::string_view b);

}  // namespace helium::diff::schema
