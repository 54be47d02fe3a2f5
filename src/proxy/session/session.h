// Serves a connection that speaks PostgreSQL's protocol: authentication, login to PostgreSQL, and relaying in both
// directions.

#pragma once

#include <memory>

#include "proxy/session/connection.h"

namespace helium::proxy {

// Returns when the session has started or has been refused. Runs on the worker's thread.
Task<> serve_postgres(Worker& worker, std::unique_ptr<Connection> connection);

}  // namespace helium::proxy
