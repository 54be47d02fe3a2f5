// Chooses the function that a request calls, and writes the call. The functions are pure, and throw their errors.
// Source: PostgREST's documentation, version 14, "Functions as RPC".

#pragma once

#include "proxy/postgrest/catalog.h"

namespace helium::postgrest {

// Returns the function whose parameters have the names of the request's arguments, or else the one that takes the whole
// body as an unnamed parameter. Errors: PGRST202 if there is none, and PGRST203 if there are several.
const Function& find_function(const Request& request, const Catalog& catalog);

struct Call {
  std::string expression;
  std::string from_item;  // It must precede the expression in a FROM clause. It is empty for most calls.
};
// Consumes the request's body.
Call write_call(Request& request, const Function& function, SqlBuilder& sql);

}  // namespace helium::postgrest
