#include "control/core/endpoints/ports.h"

#include <fmt/format.h>
#include <signal.h>

#include <string>
#include <tuple>

#include "common/base/output.h"
#include "common/process/ports.h"
#include "common/state/config.h"
#include "control/store/endpoint_records.h"

namespace helium::control {

Result<std::pair<uint16_t, uint16_t>> choose_endpoint_ports(const state::Cluster& cluster) {
  if (cluster.config.isolation.enabled) return std::pair<uint16_t, uint16_t>(0, 0);
  const std::string host = endpoint_host(cluster.config);
  const auto is_usable = [&](uint16_t port) -> Result<bool> {
    HELIUM_ASSIGN(const std::vector<std::string> users, endpoints_with_port(cluster, port));
    return users.empty() && !state::port_owner(cluster.config, port) && process::is_port_free({host, port});
  };
  for (uint32_t port = cluster.config.endpoint_port; port + 1 <= UINT16_MAX; port += 2) {
    const auto pg_port = static_cast<uint16_t>(port);
    const auto http_port = static_cast<uint16_t>(port + 1);
    HELIUM_ASSIGN(const bool is_pg_port_usable, is_usable(pg_port));
    if (!is_pg_port_usable) continue;
    HELIUM_ASSIGN(const bool is_http_port_usable, is_usable(http_port));
    if (is_http_port_usable) return std::pair(pg_port, http_port);
  }
  return fail(ErrorCode::kNotFound,
              fmt::format("could not find two free ports from {} upwards", cluster.config.endpoint_port),
              "Choose the ports with --pg-port and --http-port.");
}

Status check_ports_unused(const state::Cluster& cluster, const Endpoint& endpoint) {
  if (endpoint.pg_port == endpoint.http_port && endpoint.pg_port != 0) {
    return fail(ErrorCode::kInvalid, fmt::format("--pg-port and --http-port are both {}", endpoint.pg_port),
                "Choose two different ports.");
  }
  for (const uint16_t port : {endpoint.pg_port, endpoint.http_port}) {
    if (port == 0) continue;
    if (cluster.config.isolation.enabled)
      return fail(ErrorCode::kInvalid, "an endpoint in a sandbox cannot have a TCP port",
                  "Connect through the proxy, or with 'helium psql'.");
    if (const std::optional<std::string> owner = state::port_owner(cluster.config, port)) {
      return fail(ErrorCode::kExists, fmt::format("port {} belongs to {} of this cluster", port, *owner),
                  "Choose another port.");
    }
    HELIUM_ASSIGN(const std::vector<std::string> users, endpoints_with_port(cluster, port));
    for (const std::string& other : users) {
      if (other == endpoint.name) continue;
      return fail(ErrorCode::kExists, fmt::format("port {} belongs to endpoint '{}'", port, other),
                  "Choose another port.");
    }
  }
  return {};
}

Status acquire_ports(const state::Cluster& cluster, Endpoint& endpoint) {
  if (!is_local(cluster.config, endpoint)) return {};  // The agent reports a port that is in use on its node.
  const std::string host = endpoint_host(cluster.config);
  const std::string hint =
      fmt::format("Stop that program, or give the endpoint other ports with 'helium endpoint set {} "
                  "--pg-port PORT --http-port PORT'.",
                  endpoint.name);
  Status ports_status;
  if (endpoint.pg_port != 0)
    ports_status = process::wait_for_port({host, endpoint.pg_port}, fmt::format("endpoint {}", endpoint.name), hint);
  if (ports_status && endpoint.http_port != 0)
    ports_status =
        process::wait_for_port({host, endpoint.http_port}, fmt::format("endpoint {}'s HTTP", endpoint.name), hint);
  if (ports_status || endpoint.has_fixed_ports) return ports_status;
  HELIUM_ASSIGN(const auto ports, choose_endpoint_ports(cluster));
  print_line("{}; endpoint {} uses ports {} and {} instead", ports_status.error().message, endpoint.name, ports.first,
             ports.second);
  std::tie(endpoint.pg_port, endpoint.http_port) = ports;
  return {};
}

}  // namespace helium::control
