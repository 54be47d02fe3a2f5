// Implements `helium node renew-key`.

#include <algorithm>
#include <thread>

#include "cli/offline/nodes/local_node.h"
#include "cli/offline/nodes/node_commands.h"
#include "common/base/output.h"
#include "common/http/client.h"
#include "control/admin/nodes.h"
#include "control/store/keys.h"
#include "node/daemons/daemons.h"
#include "node/daemons/front.h"
#include "node/daemons/node_orders.h"

namespace helium::cli {
namespace {

constexpr Timeout kNodePollInterval{250};

Status request_renewal(const state::Cluster& cluster, const state::NodeConfig& node) {
  if (node.id != cluster.config.own_node) {
    HELIUM_TRY(check_has_control_role(cluster.config, "helium node renew-key " + node.name));
    HELIUM_TRY(http::expect_ok(http::request({node.host, node.port}, "POST", "/v1/renew_key")));
    return {};
  }
  if (!node::find_daemon(node::node_agent_daemon(cluster)))
    return fail(ErrorCode::kUnavailable, "this node is not running", "Run 'helium start'.");
  return node::request_key_renewal(cluster);
}

}  // namespace

Status renew_node_key(const std::string& name) {
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
  HELIUM_TRY(admin::check_has_network(cluster));
  HELIUM_TRY(node::check_not_removed(cluster));
  HELIUM_ASSIGN(
      const state::NodeConfig before,
      admin::find_named_node(cluster, name.empty() ? cluster.config.find_node(cluster.config.own_node)->name : name));
  HELIUM_TRY(request_renewal(cluster, before));
  print_progress("Waiting until all nodes accept the new key of node '{}' ...", before.name);
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(60);
  for (; std::chrono::steady_clock::now() < deadline; std::this_thread::sleep_for(kNodePollInterval)) {
    HELIUM_TRY(cluster.refresh());
    HELIUM_ASSIGN(const state::NodeConfig current, admin::find_named_node(cluster, before.name));
    if (std::ranges::count(current.keys, before.keys.front()) > 0) continue;
    if (cluster.config.runs_role(state::NodeRole::kControl)) {
      HELIUM_TRY(state::publish_trust(cluster));
      admin::warn_of_outdated_nodes(cluster);
    }
    print_line("Node '{}' has a new key, and its old key is revoked.", before.name);
    return {};
  }
  return fail(ErrorCode::kTimeout, fmt::format("node '{}' still uses its old key", before.name),
              "The renewal continues by itself when all nodes are up. Run 'helium node list' on a control node.");
}

}  // namespace helium::cli
