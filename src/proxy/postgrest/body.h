// Checks the body of a request, and converts CSV (RFC 4180) and forms to JSON. The function is pure.

#pragma once

#include "proxy/postgrest/request.h"

namespace helium::postgrest {

// Sets the request's columns, arguments and body, after its query has been read. Throws PGRST102 for a bad body.
void read_body(Request& request);

}  // namespace helium::postgrest
