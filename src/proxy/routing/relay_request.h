// The proxy's requests to its node's relay that get one response (docs/protocols/relay.md). They run on the worker's
// thread.

#pragma once

#include "proxy/async.h"
#include "proxy/routing/directory.h"

namespace helium::proxy {

// The status is kUnavailable if there is no response by the deadline. The relay also gives no response if the endpoint
// moves to another node during the request.
Task<wire::RelayResponse> call_relay(asio::io_context& io, const Directory& directory,
                                     const wire::RelayRequest& request, Clock::time_point deadline);

}  // namespace helium::proxy
