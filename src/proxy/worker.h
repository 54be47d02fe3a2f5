// A Worker is one thread that serves a share of the clients. It has its own agent links, so an agent sees each worker
// as a separate proxy, and relaying a session needs no lock.

#pragma once

#include <deque>
#include <map>
#include <memory>
#include <string>

#include "proxy/fair_queue.h"
#include "proxy/routing/endpoints.h"

namespace helium::proxy {

class Pool;

struct Worker {
  Worker(Shared& shared, std::deque<Worker>& all, asio::io_context& hashing, asio::io_context& parsing)
      : shared(shared),
        all(all),
        credential_checks(hashing, shared.limits.max_unauthenticated),
        parsing(parsing, shared.limits.sessions) {}

  Shared& shared;
  std::deque<Worker>& all;  // all workers of the proxy; constant once it accepts clients
  asio::io_context io{1};
  FairQueue credential_checks;  // hashes passwords and checks tokens, by network_key()
  FairQueue parsing;            // parses large requests, by project
  Endpoints endpoints{io, shared};
  std::map<std::string, std::shared_ptr<Pool>> pools;  // of the endpoints whose home is this worker (pool/pool.h)
  // When this worker has recently requested a new fetch of a branch's signing keys, by branch (sql/token_login.h).
  std::map<std::string, Clock::time_point> key_refreshes;
};

}  // namespace helium::proxy
