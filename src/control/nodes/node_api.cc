#include "control/nodes/node_api.h"

#include <fmt/format.h>

#include <algorithm>
#include <atomic>

#include "common/auth/channel.h"
#include "common/auth/node_identity.h"
#include "common/base/log.h"
#include "common/io/pg_distribution.h"
#include "control/election/election.h"
#include "control/election/etcd_member.h"
#include "control/election/forwarding.h"
#include "control/election/leadership.h"
#include "control/features/backup/state_upload.h"
#include "control/nodes/join_tokens.h"
#include "control/nodes/node_removal.h"
#include "control/nodes/node_rules.h"
#include "control/nodes/orders.h"
#include "control/nodes/releases.h"
#include "control/store/etcd/external.h"
#include "control/store/keys.h"

namespace helium::nodes {
namespace {

using namespace std::chrono_literals;
using nlohmann::json;

// Limits the requests without a valid token that are served at the same time, because each needs a loaded copy of the
// state. A request over the limit fails at once, so that it takes no thread away from the reports of the nodes.
http::Response serve_unauthenticated(const std::function<http::Response()>& serve) {
  constexpr int kActiveMax = 8;
  static std::atomic<int> active = 0;
  const std::shared_ptr<void> leave(nullptr, [](void*) { --active; });
  if (++active > kActiveMax)
    return http::error_response({.code = ErrorCode::kUnavailable,
                                 .message = "the control plane is busy with other nodes",
                                 .hint = "Try again."});
  return serve();
}

// Checks that the machine with this key responds on each port that the node will use.
Status connect_back(const state::ClusterConfig& planned, const state::NodeConfig& node, const auth::PublicKey& key) {
  const auto check = [&](const HostPort& address) -> Status {
    HELIUM_ASSIGN(Fd socket, tcp_connect(address, 5s));
    auth::Channel channel(std::move(socket));
    if (channel.start_tls(auth::own_node_tls(), auth::Channel::Side::kClient, 10s) && channel.peer().key == key)
      return {};
    return fail(ErrorCode::kInvalid, "another machine or program responds there");
  };
  for (const uint16_t port : ports_of_node(planned, node)) {
    const HostPort address{node.host, port};
    if (const Status reached = check(address); !reached)
      return fail(ErrorCode::kInvalid,
                  fmt::format("the first node cannot reach this machine at {}: {}", to_string(address),
                              reached.error().message),
                  fmt::format("Pass an address that the other nodes can reach with --address, and open the ports {} "
                              "in the firewall.",
                              fmt::join(ports_of_node(planned, node), ", ")));
  }
  return {};
}

// Returns the versions of all branches, and the default version of new projects.
std::set<int> needed_pg_versions(const state::ClusterConfig& config) {
  std::set<int> versions;
  if (const Result<int> newest = newest_pg_version(config.pg_distrib_dir)) versions.insert(*newest);
  for (const state::TenantConfig& tenant : config.tenants) {
    for (const state::TimelineConfig& timeline : tenant.timelines) versions.insert(timeline.pg_version);
  }
  return versions;
}

Status check_can_add_control_node(const state::Cluster& cluster, const state::ClusterConfig& config) {
  const std::string& host = config.control.listen.host;
  if (host != "0.0.0.0" && host != "::" && host != "127.0.0.1")
    return fail(ErrorCode::kInvalid, fmt::format("the API listens on {}, which other control nodes do not have", host),
                "Run 'helium config set api-host 0.0.0.0' first.");
  if (state::etcd::uses_external_etcd(cluster.dir())) return {};
  if (const Result<std::filesystem::path> found = node::find_etcd_program(); !found)
    return fail(Error(found.error()).context(fmt::format("on {}", config.host)));
  return {};
}

Result<node::JoinResponse> admit_node(state::Cluster& cluster, const JoinToken& token, const node::JoinRequest& join,
                                      const auth::PublicKey& key) {
  HELIUM_ASSIGN(state::ClusterConfig planned, state::decode_config(state::encode_config(cluster.config)));
  HELIUM_ASSIGN(const state::NodeId replaced, find_replaced_node(planned, token, join, key));
  const HasCopy has_copy = replaced != 0 ? find_intact_copies(cluster.config) : HasCopy();
  if (replaced != 0) HELIUM_TRY(remove_node(planned, replaced, has_copy));
  HELIUM_ASSIGN(const state::NodeId planned_id, plan_join(planned, token, join, key));
  // An existing node proves nothing about the address that it names, so it could remove a node that still runs.
  if (replaced != 0 && cluster.config.find_node(planned_id) != nullptr)
    return fail(ErrorCode::kInvalid, "a node of the cluster cannot replace another one",
                "Join with an empty directory.");
  const bool is_control = planned.find_node(planned_id)->has_role(state::NodeRole::kControl);
  if (is_control) HELIUM_TRY(check_can_add_control_node(cluster, planned));
  if (join.is_trial) {
    node::JoinResponse response{.node = planned_id, .orders = {}, .pg_versions = needed_pg_versions(cluster.config)};
    response.orders.config = state::encode_config(planned);
    if (is_control && state::etcd::uses_external_etcd(cluster.dir())) {
      HELIUM_ASSIGN(response.etcd_files, election::files_for_external_etcd(cluster));
    }
    return response;
  }
  if (cluster.config.find_node(planned_id) == nullptr)
    HELIUM_TRY(connect_back(planned, *planned.find_node(planned_id), key));
  // The new key responds at the ports of the replaced node, so that node no longer runs there.
  if (replaced != 0) {
    HELIUM_TRY(remove_node_from_cluster(cluster, replaced, has_copy));
    log::info("removed a node that has returned with an empty disk", {{"node", replaced}, {"name", join.name}});
  }
  if (is_control) {
    HELIUM_TRY(election::move_state_to_etcd(cluster));
    HELIUM_TRY(election::check_etcd_accepts(cluster, *planned.find_node(planned_id)));
  }
  HELIUM_ASSIGN(const state::NodeId id, join_with_token(cluster, node::join_token_id(token.secret), join, key));
  log::info("a node has joined", {{"node", id}, {"name", join.name}, {"host", join.host}});
  HELIUM_TRY(state::publish_trust(cluster));
  // A restore can adopt only the nodes that the uploaded state has.
  if (const Status uploaded = backup::upload_state(cluster); !uploaded)
    return fail(ErrorCode::kUnavailable, uploaded.error().message, "Run the same command again.");
  state::ClusterConfig others{.nodes = cluster.config.nodes};
  std::erase_if(others.nodes, [id](const state::NodeConfig& each) { return each.id == id; });
  notify_nodes(others);
  HELIUM_ASSIGN(node::NodeOrders orders, orders_for(cluster, id));
  node::JoinResponse response{id, std::move(orders)};
  if (is_control) {
    HELIUM_ASSIGN(response.etcd_files, election::add_etcd_member(cluster, *cluster.config.find_node(id)));
  }
  return response;
}

Result<node::ProvenMessage> serve_join(control::Engine& engine, const http::Request& request) {
  if (!request.peer_key) return fail(ErrorCode::kInvalid, "a node must join from another machine, with TLS");
  HELIUM_ASSIGN(const auto message, node::decode_message<node::ProvenMessage>(request.body));
  HELIUM_ASSIGN(const auto cluster, engine.borrow_cluster());
  HELIUM_ASSIGN(const std::optional<auth::NodeIdentity> own, auth::read_node_identity(state::keys_dir(*cluster)));
  if (!own) return fail(ErrorCode::kInvalid, "this cluster has no nodes");
  node::JoinKeys keys{*request.peer_key, own->key.public_key()};
  if (const auto forwarder = request.params.find(election::kForwarderKeyParam); forwarder != request.params.end()) {
    HELIUM_ASSIGN(keys.control, state::parse_node_key(forwarder->second));
  }
  HELIUM_ASSIGN(const JoinToken token, find_join_token(*cluster, message, keys));
  HELIUM_ASSIGN(const auto join, node::decode_message<node::JoinRequest>(message.body));
  HELIUM_ASSIGN(const node::JoinResponse response, admit_node(*cluster, token, join, keys.node));
  return node::prove(token.secret, keys, node::JoinDirection::kResponse, node::encode_message(response));
}

// Takes the next step of a node's key renewal. Returns true if the node may switch to its next key.
Result<bool> follow_key_renewal(state::Cluster& cluster, const node::NodeReport& report, const NodeReports& reports) {
  const Result<auth::PublicKey> key = state::parse_node_key(report.key);
  const Result<auth::PublicKey> parsed_next = state::parse_node_key(report.next_key);
  const std::optional<auth::PublicKey> next = parsed_next ? std::optional(*parsed_next) : std::nullopt;
  const state::NodeConfig* const node = cluster.config.find_node(report.node);
  if (!key || node == nullptr) return false;
  if (keys_after_report(node->keys, *key, next) != node->keys) {
    HELIUM_TRY(cluster.update(TenantId(), [&](state::ClusterConfig& config) -> Status {
      for (const state::NodeConfig& other : config.nodes) {
        if (next && other.id != report.node && std::ranges::count(other.keys, *next) > 0)
          return fail(ErrorCode::kInvalid, "the next key belongs to another node");
      }
      if (state::NodeConfig* stored = config.find_node(report.node))
        stored->keys = keys_after_report(stored->keys, *key, next);
      return {};
    }));
    HELIUM_TRY(state::publish_trust(cluster));
    return false;
  }
  if (!next || node->keys.size() < 2 || node->keys.back() != *next) return false;
  if (!backup::upload_status(cluster).is_current) return false;  // A restore trusts only the uploaded keys.
  const RecentReports recent = reports.recent();
  // While a node is down, do not build the orders of all nodes for each report.
  if (!std::ranges::all_of(cluster.config.nodes, [&](const auto& each) { return recent.contains(each.id); }))
    return false;
  HELIUM_TRY(state::publish_trust(cluster));
  HELIUM_ASSIGN(const std::vector<std::string> outdated, find_outdated_nodes(cluster, recent));
  return outdated.empty();
}

Result<node::ReportResponse> accept_report(state::Cluster& cluster, const node::NodeReport& report,
                                           NodeReports& reports) {
  // A node whose release does not fit counts as down, so its work moves to other nodes.
  HELIUM_TRY(check_node_release(cluster.config, {report.version, report.cluster_version}));
  reports.add(report.node, report);
  // An outdated replica could tell a removed node that it still belongs to the cluster.
  if (!election::is_leader() && !election::has_current_state())
    return fail(ErrorCode::kUnavailable, "this control node cannot reach most of the control nodes");
  node::ReportResponse response;
  // A renewal that fails, for example on a full disk, must not keep the node from getting its orders.
  if (election::is_leader() && follow_key_renewal(cluster, report, reports).value_or(false))
    response.accepted_key = report.next_key;
  HELIUM_ASSIGN(node::NodeOrders orders, orders_for(cluster, report.node));
  if (orders.digest != report.orders_digest) response.orders = std::move(orders);
  return response;
}

// Serves a node without a valid token. It was down while the signing key was rotated, or it has been removed.
Result<node::ReportResponse> serve_report_by_key(control::Engine& engine, const http::Request& request,
                                                 NodeReports& reports) {
  HELIUM_ASSIGN(const auto report, node::decode_message<node::NodeReport>(request.body));
  HELIUM_ASSIGN(const auto cluster, engine.borrow_cluster());
  const state::NodeConfig* const node = cluster->config.find_node(report.node);
  if (node == nullptr && report.node != 0 && report.node <= cluster->config.last_node_id)
    return node::ReportResponse{.orders = {}, .is_removed = true};
  if (node == nullptr || !request.peer_key || std::ranges::count(node->keys, *request.peer_key) == 0)
    return fail(ErrorCode::kInvalid, "authentication failed: the sender is not a node of this cluster");
  return accept_report(*cluster, report, reports);
}

Result<node::ReportResponse> serve_report(control::Engine& engine, const http::Request& request, NodeReports& reports,
                                          const auth::Caller& caller) {
  HELIUM_ASSIGN(auto report, node::decode_message<node::NodeReport>(request.body));
  HELIUM_ASSIGN(const auto cluster, engine.borrow_cluster());
  if (!cluster->config.has_network()) {  // The node reads the state itself, so it needs no orders.
    reports.add(cluster->config.own_node, report);
    return node::ReportResponse();
  }
  report.node = caller.claims.value().node;
  return accept_report(*cluster, report, reports);
}

std::string list_reports(const NodeReports& reports) {
  json list = json::object();
  for (const auto& [id, each] : reports.latest()) {
    const auto age = std::chrono::duration_cast<Timeout>(std::chrono::steady_clock::now() - each.received_at);
    list[std::to_string(id)] = {{"report", each.report}, {"age_ms", age.count()}};
  }
  return node::encode_message(list);
}

}  // namespace

void add_node_routes(http::Server& server, control::Engine& engine, NodeReports& reports) {
  const http::Server::Handler join = election::on_leader(
      "join", [&engine](const http::Request& request) { return message_response(serve_join(engine, request)); });
  server.route_without_token("POST", "/v1/node/join", [join](const http::Request& request) {
    return serve_unauthenticated([&] { return join(request); });
  });
  server.route_without_token("POST", "/v1/node/report", [&engine, &reports](const http::Request& request) {
    const Result<auth::Caller> caller = http::authenticate_request(request);
    if (!caller || (caller->claims && caller->claims->role != auth::Role::kNode))
      return serve_unauthenticated([&] { return message_response(serve_report_by_key(engine, request, reports)); });
    return message_response(serve_report(engine, request, reports, *caller));
  });
  server.route("GET", "/v1/node/reports",
               [&reports](const http::Request&) { return http::Response{200, list_reports(reports)}; });
}

bool should_hand_over_leadership(control::Engine& engine, const NodeReports& reports) {
  if (!election::known_leader()) return false;  // The cluster has one control node.
  const auto cluster = engine.borrow_cluster();
  if (!cluster) return false;
  const state::ClusterConfig& config = (*cluster)->config;
  if (!election::should_avoid_leading(**cluster, config.own_node)) return false;
  return std::ranges::any_of(reports.recent(2s), [&](const auto& each) {
    const state::NodeConfig* const other = config.find_node(each.first);
    const auto is_healthy_control = [](const node::DaemonReport& daemon) {
      return daemon.name == "control" && daemon.is_healthy;
    };
    return other != nullptr && !election::should_avoid_leading(**cluster, other->id) &&
           std::ranges::any_of(each.second.daemons, is_healthy_control);
  });
}

Status maintain_nodes(state::Revision& published, const state::Cluster& cluster) {
  if (published != cluster.state().loaded_revision()) HELIUM_TRY(state::publish_trust(cluster));
  published = cluster.state().loaded_revision();
  return remove_expired_join_tokens(cluster);
}

}  // namespace helium::nodes
