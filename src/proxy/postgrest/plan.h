// Translates a request to the Data API into one transaction. The function is pure.
//
// The caller parses the request with parse_request(), runs its catalog_statements(), calls make_plan(), runs the plan's
// statements, and calls make_response() before it commits.

#pragma once

#include "proxy/postgrest/catalog.h"

namespace helium::postgrest {

// The columns of the one row that the last statement of a plan returns.
enum ResultColumn : size_t {
  kBody,           // NULL if the response has none
  kPageCount,      // the number of rows in the response
  kTotalCount,     // the number of rows without the limit and the offset, or NULL if they are not counted
  kAffectedCount,  // the number of rows that a write changed or a function returned, or NULL if it is not needed
  kUpdatedCount,   // the number of rows that an upsert updated; NULL or empty if there are none
  kFirstKey,       // a JSON array with the primary key of the first inserted row, or NULL
  kStatusSetting,  // the settings `response.status` and `response.headers`; NULL or empty if they are not set
  kHeadersSetting,
  kResultColumnCount
};

struct Plan {
  std::string begin;  // the command that opens the transaction
  // Each statement returns one row. If `estimates_count` is set, the last but one is an EXPLAIN in JSON format.
  std::vector<Statement> statements;
  bool estimates_count = false;

  std::string content_type;
  bool has_body = true, is_body_hex = false, needs_one_row = false, returns_void = false;
  Names location_columns;  // the names for the values in kFirstKey
};

// `catalog` is the result of catalog_statements(request). If the request turns out to embed a table that the catalog
// does not describe, the function adds its name to the request and returns nothing. The caller then reads the catalog
// again. That happens at most once for each level of embedded tables.
// A plan consumes the request's body. The preferences that do not apply are removed from the request.
RestResult<std::optional<Plan>> make_plan(Request& request, std::string_view catalog);

}  // namespace helium::postgrest
