// Follows a source in the logical mode. The README explains the method.

#pragma once

#include "follower/base/exchange.h"
#include "follower/base/source_connection.h"

namespace helium::follower::logical {

// `admin` connects to the database template1 of the followed branch's primary, as a superuser. The exchange must have
// an order. Errors go into its report, and the follower then starts again.
[[noreturn]] void follow(Exchange& exchange, const Parameters& admin);

}  // namespace helium::follower::logical
