// Fetches the public keys of the JWKS that projects trust.
//
// A tenant chooses the URL, so the request goes only to a public address or to a network that the operator has allowed.
// The address is checked when the socket is opened, so a DNS response that changes cannot evade the check. Redirects
// are not followed.

#pragma once

#include <chrono>
#include <future>
#include <map>

#include "common/wire/route.h"
#include "control/core/operations/engine.h"

namespace helium::control {

// Returns false for loopback, private, link-local, multicast and other special addresses (RFC 6890). Pure.
bool is_public_address(const wire::IpAddress& address);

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
