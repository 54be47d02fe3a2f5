// Serves a client of a "-pooler" host, which holds a server connection only during a transaction.
//
// Between transactions the client stays connected whatever happens to the endpoint. It is disconnected if its server
// connection ends during a request or a transaction, so that nothing is ever sent twice, and if the branch has been
// reset or restored. docs/guides/pooling.md describes the behavior for users.

#pragma once

#include <memory>

#include "proxy/session/authentication.h"

namespace helium::proxy {

// Takes an authenticated connection from the thread of `worker`, and serves it on the thread of the pool.
void start_pooled_session(Worker& worker, std::unique_ptr<Connection> connection, Client client);

}  // namespace helium::proxy
