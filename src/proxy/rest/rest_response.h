// Builds the responses of the Data API in the form that PostgREST's clients expect. The functions are pure.

#pragma once

#include "proxy/rest/rest_statement.h"
#include "proxy/session/refusal.h"

namespace helium::proxy {

// The row that a RestStatement returns.
struct RestRows {
  std::string json;
  uint64_t count = 0;
  std::optional<uint64_t> total;
};
// Splits the payload of a DataRow message into its values. NULL becomes an empty string.
std::vector<std::string_view> data_row_values(std::string_view payload);
RestResult<RestRows> parse_rest_rows(std::string_view payload, const RestRequest& request);

HttpResponse rest_response(const RestRequest& request, const RestStatement& statement, RestRows rows);
HttpResponse rest_error_response(const RestError& error);
// Chooses the HTTP status for an error of PostgreSQL or of the proxy.
RestError to_rest_error(const Refusal& refusal, bool has_token);

}  // namespace helium::proxy
