// Writes the SQL that selects the rows of a request, with the tables that they embed. The class is pure, and throws its
// errors.

#pragma once

#include "proxy/postgrest/relationships.h"

namespace helium::postgrest {

// A selection, with what the catalog has for its names.
struct Source {
  const Selection* rows = nullptr;
  const Table* table = nullptr;    // null for a function that does not return the rows of a table
  std::string alias{};             // It is unique in the statement.
  std::vector<Source> embedded{};  // one for each output that is a table, in their order

  // The remaining fields apply to an embedded table. It is found by `function` if that is set, or else by `link`.
  const Function* function = nullptr;
  Relationship link{};
  std::string join_alias{};

  bool is_to_one() const { return function != nullptr ? function->returns_one_row : link.is_to_one(); }
};

// The name of the common table expression with the rows of a write or a call.
inline constexpr const char* kResultRows = "result_rows";

class SelectWriter {
 public:
  SelectWriter(const Request& request, SqlBuilder& sql) : request_(request), sql_(sql) {}

  // Returns the query for the response's rows. For a write, the filters of `root` are left out, so that an update also
  // returns the rows that no longer match.
  std::string page(const Source& root);
  // Returns a query with one row for each row that matches, without the limit and the offset.
  std::string matches(const Source& root) { return matches(root, nullptr); }
  // Returns the conditions of a write.
  Names write_conditions(const Source& root);
  // Returns the select list of kResultRows: what page() and matches() read from it, and the columns in `extra`. It has
  // nothing else, because the role may be allowed to read only some columns.
  std::string result_columns(const Source& root, const Names& extra);

 private:
  struct Output {
    std::string sql, key;                       // `key` is empty if `sql` is `alias.*`
    std::string aggregate{}, aggregate_cast{};  // not applied to `sql` yet
  };
  struct Query {
    std::string text;
    std::vector<Output> outputs;
  };
  // How a filter such as `author=is.null` tests an embedded table.
  enum class EmbeddedTest { kJoin, kExists, kRejected };

  std::string field(const std::string& alias, const Table* table, const Field& field);
  std::string comparison(const Source& source, const Filter& filter);
  std::string condition(const Source& source, const Filter& filter, EmbeddedTest test);
  std::string from_clause(const Source& source, const Source* parent, Names& conditions);
  std::string matches(const Source& source, const Source* parent);
  void add_column(const Source& source, const Selection& output, std::vector<Output>& outputs);
  std::string add_embedded(const Source& child, const Source& parent, std::vector<Output>& outputs);
  std::string order_and_range(const Source& source);
  Query select(const Source& source, const Source* parent);

  const Request& request_;
  SqlBuilder& sql_;
};

}  // namespace helium::postgrest
