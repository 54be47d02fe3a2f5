#include "control/restore/restored_config.h"

#include <fmt/format.h>

#include <set>
#include <vector>

#include "common/io/pg_distribution.h"
#include "common/process/ports.h"
#include "control/restore/node_replacement.h"

namespace helium::restore {
namespace {

std::vector<uint16_t*> storage_daemon_ports(state::ClusterConfig& config) {
  std::vector<uint16_t*> ports{&config.storage_broker.port, &config.storage_broker.http_port};
  for (state::PageserverConfig& each : config.pageservers) {
    if (each.node == config.own_node) ports.insert(ports.end(), {&each.port, &each.http_port});
  }
  for (state::SafekeeperConfig& each : config.safekeepers) {
    if (each.role != state::SafekeeperRole::kRetired && each.node == config.own_node)
      ports.insert(ports.end(), {&each.pg_port, &each.http_port});
  }
  return ports;
}

Status move_ports(state::ClusterConfig& config, int offset) {
  std::vector<uint16_t*> ports = storage_daemon_ports(config);
  ports.insert(ports.end(), {&config.endpoint_port, &config.control.listen.port, &config.control.listen.http_port,
                             &config.proxy.listen.port, &config.proxy.listen.http_port});
  if (config.proxy.https_port != 0) ports.push_back(&config.proxy.https_port);
  for (uint16_t* port : ports) {
    if (*port + offset < 1 || *port + offset > UINT16_MAX)
      return fail(ErrorCode::kInvalid, fmt::format("--port-offset would turn port {} into {}", *port, *port + offset),
                  "Choose a smaller offset.");
    *port = static_cast<uint16_t>(*port + offset);
  }
  // These addresses lead to the original's daemons.
  config.storage_broker.advertised.reset();
  for (state::PageserverConfig& each : config.pageservers) each.advertised.reset();
  for (state::SafekeeperConfig& each : config.safekeepers) {
    if (each.node == config.own_node) each.advertised.reset();
  }
  return {};
}

}  // namespace

Status adapt_config(state::ClusterConfig& config, const MachineOptions& machine, const std::filesystem::path& dir) {
  // All nodes share one configuration.
  if (config.has_network() && machine.port_offset != 0)
    return fail(ErrorCode::kInvalid, "--port-offset cannot be used if other nodes have survived",
                "Omit the option. For a drill, use a copy of the object store.");
  if (config.has_network() && config.s3 != machine.store.s3) {
    std::vector<std::string> arguments;
    append_arguments({config.object_store, config.s3}, arguments);
    return fail(ErrorCode::kInvalid, "the --s3 options differ from those of the nodes that have survived",
                fmt::format("Pass {}.", fmt::join(arguments, " ")));
  }
  remove_lost_pageservers(config);
  config.object_store = machine.store.text == (dir / "object_store").string() ? "" : machine.store.text;
  config.s3 = machine.store.s3;
  config.pg_distrib_dir = machine.pg_distrib_dir.value_or(config.pg_distrib_dir);
  for (state::TenantConfig& tenant : config.tenants.change_all()) {
    tenant.pageserver = tenant.moving_to.value_or(tenant.pageserver);
    tenant.moving_to.reset();
    tenant.left_at.clear();
  }
  return machine.port_offset == 0 ? Status() : move_ports(config, machine.port_offset);
}

std::optional<std::string> drop_missing_certificate(state::ProxyConfig& proxy) {
  std::error_code ignored;
  if (proxy.tls_cert.empty() ||
      (std::filesystem::exists(proxy.tls_cert, ignored) && std::filesystem::exists(proxy.tls_key, ignored)))
    return std::nullopt;
  const std::string warning =
      fmt::format("the certificate '{}' or its key '{}' does not exist on this machine, so the proxy uses one from the "
                  "cluster's own CA. See docs/operations/dns-and-tls.md to configure yours again.",
                  proxy.tls_cert, proxy.tls_key);
  proxy.tls_cert.clear();
  proxy.tls_key.clear();
  return warning;
}

Status check_machine(const state::ClusterConfig& config) {
  std::set<int> versions;
  for (const state::TenantConfig& tenant : config.tenants) {
    for (const state::TimelineConfig& timeline : tenant.timelines) versions.insert(timeline.pg_version);
  }
  for (const int version : versions) {
    if (const auto found = find_pg_bin_dir(config.pg_distrib_dir, version); !found)
      return fail(
          found.error().code, found.error().message,
          fmt::format("Run 'helium postgres install {}', or pass --pg-distrib-dir with the directory that has it.",
                      version));
  }
  state::ClusterConfig daemons{.host = config.host,
                               .storage_broker = {config.storage_broker.port, config.storage_broker.http_port},
                               .pageservers = config.pageservers,
                               .safekeepers = config.safekeepers,
                               .own_node = config.own_node};
  for (const uint16_t* port : storage_daemon_ports(daemons)) {
    HELIUM_TRY(process::wait_for_port({config.host, *port}, state::port_owner(daemons, *port).value_or("a daemon"),
                                      "Stop that program, or move all ports with --port-offset."));
  }
  return {};
}

}  // namespace helium::restore
