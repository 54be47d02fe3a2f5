// Translates a request to the Data API into one SQL statement. Names from the request are quoted, and its values become
// parameters. The function is pure.

#pragma once

#include "proxy/rest/rest_schema.h"

namespace helium::proxy {

// The statement returns one row with three columns: the rows as a JSON array, the number of those rows, and the number
// of rows before the limit and the offset. The last is NULL unless the request counts rows.
struct RestStatement {
  SqlStatement sql;
  bool returns_one_value = false;  // True for a function that returns no set. The response is then not an array.
  bool returns_nothing = false;
};

// `schema` may be empty unless RestRequest::needs_schema(). `max_rows` limits the rows that a read returns from each
// table. 0 means no limit. The call consumes the body and the filters of `request`.
RestResult<RestStatement> translate_rest_request(RestRequest& request, const RestSchema& schema, uint64_t max_rows);

}  // namespace helium::proxy
