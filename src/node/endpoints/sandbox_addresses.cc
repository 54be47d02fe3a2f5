#include "node/endpoints/sandbox_addresses.h"

#include <csignal>
#include <string>

#include "common/sandbox/addresses.h"
#include "common/state/config.h"

namespace helium::node {

Status publish_sandbox_addresses(const state::ClusterDir& cluster) {
  const state::ClusterConfig& config = cluster.config;
  if (!config.isolation.enabled) return {};
  sandbox::ClusterAddresses addresses{.proxy_port = config.proxy.listen.port};
  for (const state::SafekeeperConfig& each : config.safekeepers) {
    if (each.role == state::SafekeeperRole::kRetired) continue;
    addresses.storage.insert(to_string(config.advertised_address(each).pg()));
    addresses.storage_apis.insert(to_string(config.advertised_address(each).http()));
  }
  for (const state::PageserverConfig& each : config.pageservers) {
    addresses.storage.insert(to_string(config.advertised_address(each)));
    addresses.storage_apis.insert(to_string(config.http_address(each)));
  }
  for (const state::NodeConfig& node : config.nodes)
    if (!node.host.empty()) addresses.hosts.insert(node.host);
  const std::string text = nlohmann::json(addresses).dump(2) + "\n";
  const std::filesystem::path file = cluster.dir() / sandbox::kAddressesFile;
  if (read_text_file(file) == text) return {};
  HELIUM_ASSIGN(const state::WorkLock lock, state::WorkLock::acquire(cluster, "the addresses for sandboxes"));
  return write_durable(file, as_bytes(text));
}

}  // namespace helium::node
