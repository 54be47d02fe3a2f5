// Checks whether the running storage daemons and agents reject a request without a token. Blocking.

#pragma once

#include "cli/commands/commands.h"
#include "common/http/client.h"

namespace helium::cli {

struct Door {
  std::string name;
  std::optional<bool> is_closed;  // True if the request was rejected, nullopt if there was no response.
  std::string describe() const { return !is_closed ? "not answering" : *is_closed ? "closed" : "open"; }
};

// Sends a request without a token to each running storage daemon and agent, and returns one result for each.
inline std::vector<Door> try_doors(const Cluster& cluster) {
  std::vector<Door> doors;
  const auto knock = [&](std::string name, const HostPort& address) {
    const Result<http::Response> answer = http::request(auth::Pass(), address, "GET", "/v1", "", std::chrono::seconds(5));
    doors.push_back({std::move(name), answer ? std::optional(answer->status == 401) : std::nullopt});
  };
  for (const Daemon& daemon : storage_daemons(cluster)) {
    if (find_daemon(daemon)) knock(daemon.name, daemon.status);
  }
  for (const Endpoint& endpoint : load_endpoints(cluster)) {
    if (find_compute(cluster, endpoint)) knock("endpoint " + endpoint.name, {cluster.config.host, endpoint.http_port});
  }
  return doors;
}

}  // namespace helium::cli
