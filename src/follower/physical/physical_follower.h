// Follows a source in physical mode: it connects, checks that the server continues the branch's history, and streams
// its WAL.

#pragma once

#include "follower/base/exchange.h"
#include "follower/physical/wal_sink.h"

namespace helium::follower {

// Runs until the process exits. `exchange` must have an order.
[[noreturn]] void follow_physically(const agent::EndpointSpec& spec, Exchange& exchange, WalSink& sink);

}  // namespace helium::follower
