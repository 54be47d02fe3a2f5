#include "control/nodes/orders.h"

#include <future>

#include "common/auth/credentials.h"
#include "common/http/client.h"
#include "control/state/keys.h"

namespace helium::nodes {

Result<node::NodeOrders> orders_for(state::Cluster& cluster, state::NodeId id) {
  node::NodeOrders orders;
  // Read the revision first, so that orders never claim to be newer than they are.
  HELIUM_ASSIGN(orders.revision, cluster.state().records().revision());
  HELIUM_TRY(cluster.refresh());
  const state::ClusterConfig& config = cluster.config;
  if (config.find_node(id) == nullptr) return fail(ErrorCode::kNotFound, fmt::format("there is no node {}", id));
  orders.config = state::encode_config(config);

  std::vector<auth::Claims> holders{{.role = auth::Role::kNode, .node = id}};
  for (const state::SafekeeperConfig& each : config.safekeepers) {
    if (each.node == id) holders.push_back({.role = auth::Role::kSafekeeper, .number = each.id, .node = id});
  }
  for (const state::PageserverConfig& each : config.pageservers) {
    if (each.node == id) holders.push_back({.role = auth::Role::kPageserver, .number = each.id, .node = id});
  }
  HELIUM_ASSIGN(const auth::Keyring keys, state::open_keys(cluster));
  for (const auth::Claims& claims : holders)
    orders.credentials[state::credentials_name(claims)] = auth::encode_credentials(keys.credentials_for(claims));
  orders.digest = auth::token_digest(orders.config + nlohmann::json(orders.credentials).dump());
  return orders;
}

void notify_nodes(const state::ClusterConfig& config) {
  std::vector<std::future<void>> requests;
  for (const state::NodeConfig& each : config.nodes) {
    requests.push_back(std::async(std::launch::async, [address = HostPort{each.host, each.port}] {
      (void)http::request(address, "POST", "/v1/report_now", "", std::chrono::seconds(1));
    }));
  }
}

}  // namespace helium::nodes
