// Checks whether the running storage daemons and compute agents (the processes that supervise PostgreSQL) reject a
// request without a token. Blocking.

#pragma once

#include "common/http/client.h"
#include "common/state/endpoint.h"
#include "control/core/computes/assignments.h"
#include "control/core/computes/node_calls.h"
#include "node/daemons/daemons.h"
#include "node/endpoints/frozen_records.h"

namespace helium::cli {

struct AuthProbe {
  std::string name;
  std::optional<bool> requires_auth;  // True if the request was rejected, nullopt if there was no response.
  std::string describe() const { return !requires_auth ? "not answering" : *requires_auth ? "closed" : "open"; }
};

// Sends a request without a token to each running storage daemon and agent, and returns one result for each.
inline std::vector<AuthProbe> probe_authentication(const state::Cluster& cluster) {
  std::vector<AuthProbe> probes;
  const auto probe = [&](std::string name, const HostPort& address) {
    const Result<http::Response> response =
        http::request(auth::ClientToken(), address, "GET", "/v1", "", std::chrono::seconds(5));
    probes.push_back({std::move(name), response ? std::optional(response->status == 401) : std::nullopt});
  };
  for (const node::Daemon& daemon : node::storage_daemons(cluster)) {
    if (node::find_daemon(daemon)) probe(daemon.name, daemon.status);
  }
  for (const state::Endpoint& endpoint : control::local_endpoints(cluster)) {
    if (control::find_compute(cluster, endpoint) && !node::is_frozen(cluster, endpoint.name))
      probe("endpoint " + endpoint.name, state::agent_address(cluster, endpoint));
  }
  return probes;
}

}  // namespace helium::cli
