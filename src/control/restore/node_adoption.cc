#include "control/restore/node_adoption.h"

#include <fmt/format.h>

#include <algorithm>
#include <thread>

#include "common/auth/node_tls.h"
#include "common/base/failpoint.h"
#include "common/base/output.h"
#include "common/http/client.h"
#include "common/http/socket_client.h"
#include "common/object_store/move/move_records.h"
#include "control/features/backup/state_upload.h"
#include "control/nodes/orders.h"
#include "control/store/keys.h"
#include "node/daemons/takeover.h"

namespace helium::restore {
namespace {

constexpr Timeout kNodeProbeTimeout = std::chrono::seconds(5), kTakeoverTimeout = std::chrono::seconds(120);
// A node that counts as gone is lost for good, so a short interval of its marker does not shorten the wait below this.
constexpr Timeout kShortestNodeWait = std::chrono::seconds(10);

// This machine has no credentials yet, so it compares the node's key itself.
Status check_node_responds(const state::NodeConfig& node) {
  HELIUM_ASSIGN(Fd socket, tcp_connect({node.host, node.port}, kNodeProbeTimeout));
  auth::Channel channel(std::move(socket));
  HELIUM_TRY(channel.start_tls(auth::make_node_tls(std::nullopt), auth::Channel::Side::kClient, kNodeProbeTimeout));
  if (!channel.peer().key || std::ranges::count(node.keys, *channel.peer().key) == 0)
    return fail(ErrorCode::kInvalid, "its key is not the one in the uploaded state");
  HELIUM_TRY(http::expect_ok(http::request_on(channel, "GET", "/v1/status", "", kNodeProbeTimeout)));
  return {};
}

Status check_may_adopt(const state::ClusterConfig& config, state::NodeId id, const MarkerRecord& record) {
  const state::NodeConfig* const node = config.find_node(id);
  if (node == nullptr)
    return fail(ErrorCode::kExists,
                fmt::format("node {} is running, in '{}' on its machine, but the uploaded state does not know it", id,
                            record.dir),
                "Nothing was changed. Run 'helium stop' on that machine, and let it join again after the restore.");
  if (node->has_role(state::NodeRole::kControl))
    return fail(ErrorCode::kExists, fmt::format("control node '{}' is still running", node->name),
                "Nothing was changed. The cluster needs no restore if most control nodes can be started. Otherwise run "
                "'helium stop' on that node first.");
  const Status responds = check_node_responds(*node);
  if (responds) return {};
  return fail(ErrorCode::kExists,
              fmt::format("node '{}' is running, but this machine cannot reach it at {}: {}", node->name,
                          to_string(HostPort{node->host, node->port}), responds.error().message),
              "Nothing was changed. Check the network, and run 'helium start' on that node. To restore without that "
              "node, stop it first.");
}

// Returns the content of each node's heartbeat (see move_heartbeat_key()). Most stores have none.
Result<std::map<state::NodeId, Bytes>> read_move_heartbeats(ObjectStore& store, const state::ClusterConfig& config) {
  std::map<state::NodeId, Bytes> heartbeats;
  for (const state::NodeConfig& node : config.nodes) {
    const Result<Bytes> content = store.get(move_heartbeat_key(config.cluster_id, node.id));
    if (content)
      heartbeats[node.id] = *content;
    else if (content.error().code != ErrorCode::kNotFound && content.error().code != ErrorCode::kCorrupt)
      return fail(content.error());
  }
  return heartbeats;
}

}  // namespace

Result<NodeMarkers> read_node_markers(ObjectStore& store, const state::ClusterConfig& config) {
  HELIUM_ASSIGN(std::vector<uint64_t> ids, list_node_markers(store, config.cluster_id));
  for (const state::NodeConfig& node : config.nodes) {
    if (!node.has_role(state::NodeRole::kControl) || node.is_added_control) ids.push_back(node.id);
  }
  NodeMarkers markers;
  for (const uint64_t id : std::set(ids.begin(), ids.end())) {
    HELIUM_ASSIGN(markers.records[id], read_marker(store, config.cluster_id, id));
  }
  markers.read_at = std::chrono::steady_clock::now();
  return markers;
}

Result<std::set<state::NodeId>> find_surviving_nodes(ObjectStore& store, const state::ClusterConfig& config,
                                                     const NodeMarkers& before) {
  std::set<state::NodeId> survivors, silent;
  Timeout timeout = kShortestNodeWait;
  for (const auto& [id, record] : before.records) {
    if (config.find_node(id) == nullptr && id <= config.last_node_id) continue;  // It was removed.
    silent.insert(id);
    if (record) timeout = std::max(timeout, marker_silence_timeout(*record));
  }
  HELIUM_ASSIGN(auto first_heartbeats, read_move_heartbeats(store, config));
  auto deadline = before.read_at + timeout;
  if (!first_heartbeats.empty()) deadline = std::max(deadline, std::chrono::steady_clock::now() + kShortestNodeWait);
  if (!silent.empty()) print_progress("Looking for nodes that still run ...");
  for (bool is_last_round = false; (!silent.empty() || !first_heartbeats.empty()) && !is_last_round;) {
    std::this_thread::sleep_for(std::chrono::milliseconds(250));
    is_last_round = std::chrono::steady_clock::now() >= deadline;
    for (const state::NodeId id : std::set(silent)) {
      HELIUM_ASSIGN(const std::optional<MarkerRecord> now, read_marker(store, config.cluster_id, id));
      if (!now || now == before.records.at(id)) continue;
      HELIUM_TRY(check_may_adopt(config, id, *now));
      silent.erase(id);
      survivors.insert(id);
    }
  }
  HELIUM_ASSIGN(const auto last_heartbeats, read_move_heartbeats(store, config));
  for (const auto& [id, heartbeat] : last_heartbeats) {
    if (heartbeat == first_heartbeats[id]) continue;
    HELIUM_TRY(check_may_adopt(config, id, {}));
    survivors.insert(id);
  }
  for (const state::NodeConfig& node : config.nodes)
    print_line("Node '{}' {}", node.name, survivors.contains(node.id) ? "has survived" : "does not run");
  return survivors;
}

Status fence_lost_nodes(ObjectStore& store, const std::string& cluster_id, const NodeMarkers& markers,
                        const std::set<state::NodeId>& survivors) {
  for (const auto& [id, record] : markers.records) {
    if (!survivors.contains(id)) HELIUM_TRY(revoke_marker(store, cluster_id, id));
  }
  return {};
}

Status adopt_nodes(state::Cluster& cluster, const MarkerRecord& claim) {
  HELIUM_TRY(state::publish_trust(cluster));
  HELIUM_ASSIGN(const backup::ClusterKey key, backup::load_cluster_key(cluster));
  for (const state::NodeConfig& each : std::vector(cluster.config.nodes)) {
    if (each.id == cluster.config.own_node) continue;
    node::Takeover takeover{.node = each.id, .incarnation = claim.version.incarnation, .store_id = claim.store_id};
    HELIUM_ASSIGN(takeover.orders, nodes::orders_for(cluster, each.id));
    const Result<std::string> response = http::expect_ok(
        http::request({each.host, each.port}, "POST", node::kTakeoverPath,
                      node::sign_takeover(node::derive_takeover_key(key.secret), takeover), kTakeoverTimeout));
    if (!response)
      return fail(response.error().code,
                  fmt::format("could not adopt node '{}': {}", each.name, response.error().message),
                  "Run the command again when that node runs. If it is lost too, remove the cluster directory first.");
    print_line("Node '{}' now follows this machine", each.name);
    hit_cli_failpoint();
  }
  return {};
}

}  // namespace helium::restore
