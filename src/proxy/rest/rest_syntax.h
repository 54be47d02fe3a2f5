// Parses the values of the Data API's query parameters. The functions are pure, and throw a RestError for bad syntax.
// Source: PostgREST's documentation, version 12, "Tables and Views" and "URL Grammar".

#pragma once

#include "proxy/rest/rest_request.h"

namespace helium::proxy {

// `select=id,total:price::text,author!inner(name)`
std::vector<RestSelection> parse_rest_outputs(std::string_view text);
// `price=not.gte.10`. If `name` is "or", "and", "not.or" or "not.and", `text` is a list of filters in parentheses.
RestFilter parse_rest_filter(std::string_view name, std::string_view text);
// `order=price.desc.nullslast,id`
std::vector<RestOrder> parse_rest_order(std::string_view text);
// `columns="id",price`
std::vector<std::string> parse_rest_names(std::string_view text);
// `(1,"two, three")`
std::vector<std::string> parse_rest_list(std::string_view text);

}  // namespace helium::proxy
