// The proxy's side of SQL tickets. sql_access.cc also has the handlers that issue them.
#pragma once

#include "control/api/call.h"
#include "control/features/people/sql_tickets.h"

namespace helium::api {

// Throws kObjectNotFound if the ticket is unknown, used or expired, and otherwise like check_sql_grant().
people::SqlLogin redeem_sql_ticket(Call& call, const std::string& ticket);
// Throws if the caller who got the ticket with this SqlLogin::grant would not get it now.
void check_sql_grant(Call& call, const std::string& encoded);

}  // namespace helium::api
