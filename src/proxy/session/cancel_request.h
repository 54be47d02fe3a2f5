// Carries out cancel requests. With several proxies, a request may arrive at another proxy than the one that serves the
// session. That proxy then passes the key to all others, through the relays. The functions run on the worker's thread.

#pragma once

#include <string>

#include "proxy/worker.h"

namespace helium::proxy {

// Returns when PostgreSQL has handled the request, or no proxy knows the key. `key` is in its short form. The client
// treats the closing of its connection as the signal that its next statement will not be canceled.
Task<> cancel_for_client(Worker& worker, const std::string& key);
// Serves a connection to wire::kCancelSocket.
Task<> cancel_for_other_proxy(Worker& worker, Fd socket);

}  // namespace helium::proxy
