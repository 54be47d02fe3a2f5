// Parses a request to the Data API (docs/reference/data-api.md). The functions are pure, and all their input is
// untrusted. Source: PostgREST's documentation, version 14, "API".

#pragma once

#include "proxy/postgrest/syntax.h"

namespace helium::postgrest {

// The settings of a database's Data API.
struct Settings {
  Names schemas{"public"};            // The exposed schemas. The first one is the default.
  Names extra_search_path{"public"};  // These schemas follow the request's schema on the search path.
  int64_t max_rows = 0;               // The most rows that a read returns from one table. 0 means no limit.
  bool allows_aggregates = false;
};

// Where a request to /[ENDPOINT/]DATABASE/rest/v1/RESOURCE goes. The parts are percent-decoded.
struct Path {
  std::string endpoint;  // empty if the host name must supply it
  std::string database;
  Names resource;  // {"TABLE"} or {"rpc", "FUNCTION"} in a valid request
};
// Returns nothing if the path does not belong to the Data API.
std::optional<Path> parse_path(std::string_view path);

// A request as it arrived.
struct Message {
  std::string method;
  Names resource;     // as in Path
  std::string query;  // what follows the '?'
  Pairs headers{};    // The names are in lower case.
  std::string body{};
  std::string anonymous_role{};  // the role of a request without a token, and otherwise empty
};

// The values in the header Prefer, such as "exact" for `count`. Each is empty if the client did not send it.
struct Preferences {
  std::string resolution, missing, representation, count, tx, handling, timezone, max_affected;
  bool is_strict() const { return handling == "strict"; }
};

struct Request {
  enum class Action { kRead, kInsert, kPut, kUpdate, kDelete, kCall };
  Action action = Action::kRead;
  Settings settings;
  Message message;  // Its body is JSON unless `raw_type` is set. For a table it is always an array.
  std::string schema;
  Selection selection;  // `selection.field.column` names the table or function
  Preferences preferences;
  Names accepted_types;  // The media types for the response. The client prefers the first.

  Names columns;           // the columns to write, or the names of the function's arguments; sorted and distinct
  Names conflict_columns;  // If it is empty, an upsert uses the primary key.
  Pairs arguments;         // a function's arguments, if they come from the URL or a form
  std::string raw_type;    // "text", "xml" or "bytea" if the body is a function's only argument
  bool has_json_body = false, has_array_body = false;

  Names catalog_names;  // the tables and functions that the catalog must describe
  bool embeds_tables = false;

  const std::string& name() const { return selection.field.column; }
  bool is_get_or_head() const { return message.method == "GET" || message.method == "HEAD"; }
  bool is_write() const { return action != Action::kRead && action != Action::kCall; }
  bool returns_rows() const { return !is_write() || preferences.representation == "representation"; }
};

RestResult<Request> parse_request(Message message, Settings settings);

// Returns the index of the output that embeds the table with this alias or name. Throws PGRST108 if there is none.
size_t find_embedded(const Selection& parent, const std::string& name);
// Throws the error for preferences that are invalid with `handling=strict`.
[[noreturn]] void reject_preferences(const Names& invalid);

}  // namespace helium::postgrest
