// A Worker is one thread that serves a share of the clients. It has its own agent links, so an agent sees each worker
// as a separate proxy, and relaying a session needs no lock.

#pragma once

#include "proxy/routing/endpoints.h"

namespace helium::proxy {

struct Worker {
  Worker(Shared& shared, asio::io_context& hashing) : shared(shared), hashing(hashing) {}

  Shared& shared;
  asio::io_context& hashing;  // runs on another thread and hashes cleartext passwords
  size_t hashes_waiting = 0;
  asio::io_context io{1};
  Endpoints endpoints{io, shared};
};

}  // namespace helium::proxy
