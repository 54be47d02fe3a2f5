// A client's connection from its beginning to its end: authentication, login, and then bytes in both directions.

#pragma once

#include "proxy/worker.h"

namespace helium::proxy {

// From any thread; it runs on the worker's.
void start_session(Worker& worker, Fd socket);

}  // namespace helium::proxy
