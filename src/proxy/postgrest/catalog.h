// What the Data API must know about the tables and functions of one request. The proxy reads it for each request, so a
// change of the schema takes effect at once. There is no I/O here.
//
// An id is an OID in decimal. A member whose comment says "SQL" is quoted and qualified, so a statement can contain it.
// Source: PostgreSQL's system catalogs, versions 14 to 18.

#pragma once

#include <map>

#include "proxy/postgrest/request.h"
#include "proxy/postgrest/sql_text.h"

namespace helium::postgrest {

struct Column {
  std::string name;
  std::string type;           // SQL
  std::string type_output;    // The type's output function, such as "jsonb_out". A domain has that of its base type.
  std::string default_value;  // SQL. It is read only for `Prefer: missing=default`.
  std::string to_json, from_json, from_text;  // SQL: the functions of a domain's implicit casts, if it has them
};

// A table or view that the request names, or whose rows one of its functions returns.
struct Table {
  std::string id, name;
  std::string sql_name;     // SQL
  bool is_exposed = false;  // True if it is in the request's schema, and is not a partition.
  std::vector<Column> columns{};

  const Column* find_column(std::string_view column) const;
};

// A table or view that may be a part of a relationship.
struct Relation {
  // A column of a view that is a plain copy of a column of another table or view.
  struct Origin {
    std::string column, source_id, source_column;
  };
  std::string id, name;
  bool is_view = false, is_exposed = false;
  std::vector<Origin> origins{};
};

// A constraint of a table.
struct Key {
  std::string kind;  // pg_constraint.contype: "p", "u" or "f"
  std::string name, table_id;
  Names columns;
  std::string target_id{};  // only for a foreign key
  Names target_columns{};
};

// A domain whose name is a media type, such as "text/html". The response is the binary format of its value.
struct MediaDomain {
  std::string name;           // empty if the type is not such a domain
  std::string send_function;  // SQL
};

struct Function {
  struct Argument {
    std::string name;        // empty if it has none
    std::string type;        // SQL
    bool is_scalar = false;  // True if a JSON value's text is the type's input format.
  };
  std::string name;
  std::vector<Argument> arguments{};  // the input arguments
  size_t required_count = 0;          // The arguments without a default come first.
  bool is_variadic = false, is_volatile = false;
  bool returns_set = false, returns_columns = false, returns_void = false;
  bool returns_one_row = false;     // True if it returns no set, or is declared with ROWS 1.
  std::string table_id{};           // the table whose rows it returns, or "0"
  std::string argument_table_id{};  // the table whose row is its only argument, or "0"
  MediaDomain result{};
  Names settings{};  // Each has the form NAME=VALUE.
};

// An aggregate function that turns rows into a response.
struct MediaHandler {
  std::string function;  // SQL
  std::string table_id;  // "0" if it takes the rows of any table
  MediaDomain result;
};

struct Catalog {
  std::vector<Table> tables;
  std::vector<Function> functions;
  std::vector<MediaHandler> media_handlers;
  std::vector<Relation> relations;  // This and `keys` are empty if the request needs no keys.
  std::vector<Key> keys;
  bool knows_timezone = false;  // True if the request's preferred time zone exists.
};

// Returns the statements of a read-only transaction. The only value of the last one is the input of parse_catalog().
std::vector<Statement> catalog_statements(const Request& request);
// Throws PGRST002 if the text is malformed.
Catalog parse_catalog(std::string_view json);

}  // namespace helium::postgrest
