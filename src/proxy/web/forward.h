// Forwards a request for the console or the API to the control plane, and relays the response.
//
// The control plane learns the client's address and scheme from X-Forwarded-For and X-Forwarded-Proto. The proxy
// removes any such headers of the client. It reads the whole request first, so a slow client holds no connection of the
// control plane while it sends.
// Errors: those of Exchange::read_body(), and 502. Runs on the worker's thread.

#pragma once

#include "proxy/web/exchange.h"

namespace helium::proxy {

Task<HttpResult<void>> forward_to_control(Exchange& exchange);

}  // namespace helium::proxy
