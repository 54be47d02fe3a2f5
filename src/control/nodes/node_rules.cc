#include "control/nodes/node_rules.h"

#include <fmt/format.h>

#include <algorithm>

#include "control/state/names.h"

namespace helium::nodes {
namespace {

using state::NodeRole;

bool is_reachable_host(const std::string& host) {
  const auto is_allowed = [](unsigned char c) { return std::isalnum(c) || c == '.' || c == '-' || c == ':'; };
  return !host.empty() && host.size() <= 253 && std::ranges::all_of(host, is_allowed) && !host.starts_with("127.") &&
         std::ranges::count(host, ':') != 1 && host != "localhost" && host != "0.0.0.0" && host != "::" &&
         host != "::1";
}

Result<state::NodeId> append_node(state::ClusterConfig& config, state::NodeConfig node) {
  if (!is_reachable_host(node.host))
    return fail(ErrorCode::kInvalid, fmt::format("other machines cannot reach a node at '{}'", node.host),
                "Pass this machine's host name or IP address with --address, without a port.");
  HELIUM_TRY(state::check_name("node", node.name));
  HELIUM_TRY(state::check_name("zone", node.zone));
  for (const state::NodeConfig& other : config.nodes) {
    if (other.name != node.name && other.host != node.host) continue;
    return fail(ErrorCode::kExists, fmt::format("node '{}' at {} is already in the cluster", other.name, other.host),
                fmt::format("Choose another name and address. If that node is gone, run 'helium node remove {}' first.",
                            other.name));
  }
  node.id = ++config.last_node_id;
  config.nodes.push_back(std::move(node));
  return config.last_node_id;
}

void place_on(const state::NodeConfig& node, state::SafekeeperConfig& safekeeper) {
  safekeeper.node = node.id;
  safekeeper.advertised = {node.host, safekeeper.pg_port, safekeeper.http_port};
}

void place_on(const state::NodeConfig& node, state::PageserverConfig& pageserver) {
  pageserver.node = node.id;
  pageserver.advertised = HostPort{node.host, pageserver.port};
}

}  // namespace

Result<state::NodeId> add_first_node(state::ClusterConfig& config, state::NodeConfig node) {
  if (!config.nodes.empty())
    return fail(ErrorCode::kExists, "this cluster already has nodes", "Add one with 'helium node token'.");
  if (!config.auth)
    return fail(ErrorCode::kInvalid, "several nodes need authentication", "Run 'helium auth enable' first.");
  if (!config.object_store.starts_with("s3://"))
    return fail(ErrorCode::kInvalid, "several nodes need an S3 object store, which all of them can reach");
  node.roles = state::all_node_roles();
  HELIUM_ASSIGN(const state::NodeId id, append_node(config, node));
  node.id = id;
  for (state::SafekeeperConfig& each : config.safekeepers) place_on(node, each);
  for (state::PageserverConfig& each : config.pageservers) place_on(node, each);
  config.advertised_broker = HostPort{node.host, config.broker_port};
  // Other nodes rely on these ports, so they must not move to free ones any more.
  config.control.listen.are_chosen = config.proxy.listen.are_chosen = true;
  return id;
}

Result<state::NodeId> add_node(state::ClusterConfig& config, state::NodeConfig node) {
  HELIUM_ASSIGN(const state::NodeId id, append_node(config, node));
  node.id = id;
  // Each node uses the ports of the cluster's first daemon of that kind.
  if (node.has_role(NodeRole::kSafekeeper)) {
    const state::SafekeeperConfig& first = config.safekeepers.front();
    state::SafekeeperConfig added{std::ranges::max(config.safekeepers, {}, &state::SafekeeperConfig::id).id + 1,
                                  first.pg_port, first.http_port};
    place_on(node, added);
    config.safekeepers.push_back(std::move(added));
  }
  if (node.has_role(NodeRole::kPageserver)) {
    state::PageserverConfig added = config.pageservers.front();
    place_on(node, added);
    HELIUM_TRY(config.add_pageserver(std::move(added)));
  }
  return id;
}

}  // namespace helium::nodes
