// What the Data API must know about a schema to embed tables, resolve conflicts and call functions. The proxy reads it
// for each request that needs it, so a change of the schema takes effect at once. There is no I/O here.

#pragma once

#include "proxy/rest/rest_request.h"
#include "proxy/sql/sql_statement.h"

namespace helium::proxy {

struct RestSchema {
  struct ForeignKey {
    std::string name, table, target;
    std::vector<std::string> columns, target_columns;
    bool is_unique = false;          // True if at most one row of `table` refers to each row of `target`.
    bool is_in_primary_key = false;  // True if `columns` are part of the primary key, as in a join table.
  };
  struct Function {
    std::vector<std::string> names, types;  // of the input arguments
    size_t required = 0;                    // the number of arguments without a default, which come first
    bool is_variadic = false, returns_set = false, returns_rows = false, returns_void = false;
    std::string table;  // the table whose rows it returns, or empty
  };
  std::vector<ForeignKey> foreign_keys;
  std::vector<std::string> primary_key;  // of the request's table
  std::vector<Function> functions;       // those with the name of the request's function
};

// Returns a query whose only value is the input of parse_rest_schema().
SqlStatement rest_schema_query(const RestRequest& request);
RestResult<RestSchema> parse_rest_schema(std::string_view json);

}  // namespace helium::proxy
