// Builds the responses of the Data API in the form that PostgREST's clients expect. The functions are pure, and the
// results and errors that they get are untrusted.
// Source: PostgREST's documentation, version 14, "Errors", "Transactions" and "Pagination and Count".

#pragma once

#include "proxy/postgrest/plan.h"

namespace helium::postgrest {

// `rows` has the row of each statement of the plan. After an error, the caller must roll the transaction back.
RestResult<Response> make_response(const Request& request, const Plan& plan, std::vector<Row> rows);

// Chooses the status for an error of a statement. A function can also choose it, with the SQLSTATE PTxyz or PGRST.
RestError statement_error(RestError error, bool has_token);
// Chooses the status for an error of the proxy or of a login. Its code is an SQLSTATE, or empty.
RestError proxy_error(RestError error, bool has_token);

Response error_response(const RestError& error);

}  // namespace helium::postgrest
