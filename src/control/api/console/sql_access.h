// The proxy's side of SQL tickets. sql_access.cc also has the handlers that issue them.
#pragma once

#include "control/api/call.h"

namespace helium::api {

// Returns the response to the proxy's POST /redeem (docs/protocols/proxy.md). Throws kObjectNotFound if the ticket is
// unknown, used or expired, and otherwise like recheck_sql_grant().
json redeem_sql_ticket(Call& call);
// Serves the proxy's POST /recheck. Throws if the caller who got the ticket of an open session would not get it now.
void recheck_sql_grant(Call& call);

}  // namespace helium::api
