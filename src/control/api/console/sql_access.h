// The proxy's side of SQL tickets. sql_access.cc also has the handlers that issue them.
#pragma once

#include "control/api/input.h"

namespace helium::api {

// Returns the response to the proxy's POST /redeem (docs/protocols/proxy.md). Throws kObjectNotFound if the ticket is
// unknown, used or expired.
json redeem_sql_ticket(const Input& request);

}  // namespace helium::api
