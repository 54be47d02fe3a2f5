// A Worker is one thread that serves a share of the clients. It has its own agent links, so an agent sees each worker
// as a separate proxy, and relaying a session needs no lock.

#pragma once

#include <deque>
#include <map>
#include <memory>
#include <string>

#include "proxy/routing/endpoints.h"

namespace helium::proxy {

class Pool;

struct Worker {
  Worker(Shared& shared, std::deque<Worker>& all, asio::io_context& hashing, asio::io_context& parsing)
      : shared(shared), all(all), hashing(hashing), parsing(parsing) {}

  Shared& shared;
  std::deque<Worker>& all;    // all workers of the proxy; constant once it accepts clients
  asio::io_context& hashing;  // runs on another thread and hashes cleartext passwords
  asio::io_context& parsing;  // runs on another thread and parses large requests
  size_t hashes_waiting = 0;
  asio::io_context io{1};
  Endpoints endpoints{io, shared};
  std::map<std::string, std::shared_ptr<Pool>> pools;  // of the endpoints whose home is this worker (pool/pool.h)
};

}  // namespace helium::proxy
