// Parses the query parameters of the Data API. The functions are pure, and throw a RestError for bad syntax.
// Source: PostgREST's documentation, version 14, "Tables and Views", "Resource Embedding" and "URL Grammar".

#pragma once

#include <cstdint>

#include "proxy/postgrest/message.h"

namespace helium::postgrest {

// A column, with an optional path into its JSON value, as in `address->city->>name`.
struct Field {
  struct Step {
    std::string key;
    bool as_text = false, is_index = false;
  };
  std::string column;
  std::vector<Step> path{};
};

// A comparison of a field, or the conjunction or disjunction of other filters.
struct Filter {
  enum class Kind { kAnd, kOr, kCompare, kPattern, kIn, kIs, kSearch };
  Kind kind = Kind::kCompare;
  bool is_negated = false;
  Field field{};
  std::string_view sql{};  // the operator, what follows IS, or the function that parses a search
  std::string modifier{};  // "any", "all" or a text search configuration
  Names values{};          // any number for kIn, none for kIs, and otherwise one
  std::vector<Filter> operands{};
};

struct Order {
  std::string embedded;  // the embedded table that has the field, or empty
  Field field;
  std::string direction;  // SQL, such as " DESC NULLS LAST"
};

// The rows of one table that a request selects. A selection also describes each output of another selection.
struct Selection {
  std::string key{};  // The key in the response. It is empty for `*`.
  Field field{};      // For an embedded table, `field.column` is its name. For `count()`, it is empty.
  std::string cast{}, aggregate{}, aggregate_cast{};  // each is one word, or empty
  bool is_table = false;

  // The remaining fields apply only to tables.
  std::string hint{};  // the foreign key, column or join table by which the table is embedded
  bool is_inner = false, is_spread = false;
  std::vector<Selection> outputs{};
  std::vector<Filter> filters{};
  std::vector<Order> order{};
  std::optional<int64_t> limit{};
  int64_t offset = 0;

  bool is_star() const { return key.empty(); }
};

// The name of a query parameter, such as `author.books.title`.
struct ParameterName {
  Names embedded;           // the path of embedded tables
  Field field;              // a column, or a word such as "order" or "or"
  bool is_negated = false;  // true for `not.and` and `not.or`
};
ParameterName parse_parameter_name(std::string_view text);

// `select=id,total:price::text,author!inner(name)`
std::vector<Selection> parse_outputs(std::string_view text);
// `price=not.gte.10`. If the name is "or" or "and", `text` is a list of filters in parentheses.
Filter parse_filter(const ParameterName& name, std::string_view text);
// Returns true if `text` is a comparison such as `gte.10`. Other values in the URL of a function are its arguments.
bool is_comparison(std::string_view text);
// `order=price.desc.nullslast,author(name)`
std::vector<Order> parse_order(std::string_view text);
// `columns="id",price`
Names parse_names(std::string_view text);

}  // namespace helium::postgrest
