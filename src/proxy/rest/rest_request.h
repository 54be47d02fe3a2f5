// Parses a request to the Data API, which uses a subset of PostgREST's URL syntax (docs/reference/data-api.md).
// The functions are pure, and all their input is untrusted.

#pragma once

#include <cstdint>
#include <expected>
#include <optional>
#include <string>
#include <vector>

#include "proxy/web/http_message.h"

namespace helium::proxy {

// An error in PostgREST's form. `code` is one of its PGRST codes, or an SQLSTATE.
struct RestError {
  int status = 400;
  std::string code, message, details{}, hint{};
};
template <typename T>
using RestResult = std::expected<T, RestError>;

// A column, with an optional path into its JSON value, as in `address->city->>name`.
struct RestField {
  struct Step {
    std::string key;
    bool as_text = false;
  };
  std::string column;
  std::vector<Step> path{};
};

// A comparison of a field, or the conjunction or disjunction of other filters.
struct RestFilter {
  std::string op;  // "and", "or", or the name of a comparison, such as "eq"
  bool is_negated = false;
  RestField field{};
  std::string modifier{};  // the word in parentheses after `op`: "any", "all" or a text search configuration
  std::string value{};
  std::vector<RestFilter> operands{};
};

struct RestOrder {
  RestField field;
  std::string direction;  // SQL, such as " DESC NULLS LAST"
};

// The rows of one table that a request selects. A selection also describes each output of another selection.
struct RestSelection {
  std::string alias{};  // the key in the response
  RestField field{};    // For a column: the column, or "*". For an embedded table: its name.
  std::string cast{};
  bool is_table = false;

  // The remaining fields apply only to tables.
  std::string hint{};  // the foreign key, or its column, by which the table is embedded
  bool is_inner = false;
  std::vector<RestSelection> outputs{};
  std::vector<RestFilter> filters{};
  std::vector<RestOrder> order{};
  std::optional<uint64_t> limit{};
  uint64_t offset = 0;

  bool embeds_tables() const;
};

struct RestRequest {
  enum class Action { kRead, kInsert, kUpdate, kDelete, kCall };
  Action action = Action::kRead;
  bool is_read_only = true;  // true for GET and HEAD
  std::string schema;
  RestSelection selection;  // `selection.field.column` names the table or function

  std::string body;                  // JSON. For kInsert it is always an array.
  std::vector<std::string> columns;  // the columns to write, or the names of the arguments in the body
  // For a GET of a function: the parameters that may be its arguments. Those that are not must be filters.
  std::vector<std::pair<std::string, std::string>> arguments;

  enum class OnConflict { kFail, kMerge, kIgnore };
  OnConflict on_conflict = OnConflict::kFail;
  std::vector<std::string> conflict_columns;  // if empty, the primary key
  bool returns_rows = true, counts_rows = false, wants_one_object = false, strips_nulls = false;

  // Returns true if the statement depends on foreign keys, a primary key or a function's signature.
  bool needs_schema() const;
};

// Where a request to /[ENDPOINT/]DATABASE/rest/v1/RESOURCE goes. The parts are percent-decoded.
struct RestPath {
  std::string endpoint;  // empty if the host name must supply it
  std::string database;
  std::vector<std::string> resource;  // {"TABLE"} or {"rpc", "FUNCTION"} in a valid request
};
// Returns nothing if the path does not belong to the Data API.
std::optional<RestPath> parse_rest_path(std::string_view path);

// `schemas` lists the schemas that the API exposes. The first one is the default.
RestResult<RestRequest> parse_rest_request(const HttpRequest& http, const RestPath& path, std::string body,
                                           const std::vector<std::string>& schemas);

// Adds the query parameter `name`=`value` to `selection`, or to the embedded table that `name` begins with.
RestResult<void> add_rest_parameter(RestSelection& selection, const std::string& name, const std::string& value);

}  // namespace helium::proxy
