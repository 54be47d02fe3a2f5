// Worker: one thread's share of the clients. It has links of its own, so that to an agent each worker is a proxy, and nothing on
// a session's way needs a lock.

#pragma once

#include "proxy/endpoints.h"

namespace helium::proxy {

struct Worker {
  Worker(Shared& shared, asio::io_context& hashing) : shared(shared), hashing(hashing) {}

  Shared& shared;
  asio::io_context& hashing;  // another thread's, for cleartext passwords
  size_t hashes_waiting = 0;
  asio::io_context io{1};
  Endpoints endpoints{io, shared};
};

}  // namespace helium::proxy
