// Reaches another endpoint of the same timeline through this node's relay (docs/protocols/relay.md), wherever that
// endpoint runs. The working directory must be the agent's own. The functions block and are thread safe.

#pragma once

#include <string>

#include "common/io/net.h"
#include "common/wire/relay/relay.h"

namespace helium::agent {

// Sends a request to the relay itself. The status is kUnavailable if it does not respond.
wire::RelayResponse call_relay(const wire::RelayRequest& request, Timeout timeout);

// Returns true for an address in `primary_apis` or `standby_apis` that the following functions take.
bool is_relayed(const HostPort& api);
// Returns the body of the agent's GET /v1/status. The error is kTimeout if it may be running but has not responded.
Result<std::string> fetch_relayed_status(const HostPort& api, Timeout timeout);
// Returns a blocking socket that is connected to the endpoint's PostgreSQL.
Result<Fd> connect_to_relayed_postgres(const HostPort& api, uint16_t pg_port, Timeout timeout);

}  // namespace helium::agent
