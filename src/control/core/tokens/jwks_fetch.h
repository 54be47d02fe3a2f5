// Fetches the public keys of the JWKS that projects trust. A tenant chooses the URL, so public_request.h applies.

#pragma once

#include <chrono>
#include <future>
#include <map>

#include "control/core/operations/engine.h"

namespace helium::control {

// Fetches the JWKS with this id, and stores and publishes its keys. If the fetch fails, the earlier keys stay in use
// and the error is stored. Blocks for a few seconds at most. The caller must not hold the cluster lock.
Status refresh_jwks(state::Cluster& cluster, const std::string& id);

// Refreshes every JWKS every five minutes, and sooner after a failure. Only one thread may call tick().
class JwksRefresher {
 public:
  explicit JwksRefresher(Engine& engine) : engine_(engine) {}
  void tick();

 private:
  struct Fetch {
    std::chrono::steady_clock::time_point started_at;
    std::future<void> done;
  };
  Engine& engine_;
  std::map<std::string, Fetch> fetches_;  // by the id of the JWKS
};

}  // namespace helium::control
