// Handles a client connection from start to end: authentication, login to PostgreSQL, and relaying in both directions.

#pragma once

#include "proxy/worker.h"

namespace helium::proxy {

// Starts a session, which runs on the worker's thread. Safe from any thread.
void start_session(Worker& worker, Fd socket);

}  // namespace helium::proxy
