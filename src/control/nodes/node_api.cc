#include "control/nodes/node_api.h"

#include "common/auth/node_identity.h"
#include "common/base/log.h"
#include "control/nodes/join_tokens.h"
#include "control/nodes/orders.h"
#include "control/state/keys.h"

namespace helium::nodes {
namespace {

using nlohmann::json;

Result<std::string> serve_join(state::Cluster& cluster, const http::Request& request) {
  HELIUM_ASSIGN(const std::optional<auth::NodeIdentity> own, auth::read_node_identity(state::keys_dir(cluster)));
  if (!own || !request.peer_key) return fail(ErrorCode::kInvalid, "a node must join from another machine, with TLS");
  const node::JoinKeys keys{*request.peer_key, own->key.public_key()};
  HELIUM_ASSIGN(const auto message, node::decode_message<node::ProvenMessage>(request.body));
  HELIUM_ASSIGN(const JoinToken token, find_join_token(cluster, message, keys));
  HELIUM_ASSIGN(const auto join, node::decode_message<node::JoinRequest>(message.body));
  HELIUM_ASSIGN(const state::NodeId id, join_with_token(cluster, message.token_id, join, keys.node));
  log::info("a node has joined", {{"node", id}, {"name", join.name}, {"host", join.host}});
  HELIUM_TRY(state::publish_trust(cluster));
  notify_nodes(cluster.config);
  HELIUM_ASSIGN(node::NodeOrders orders, orders_for(cluster, id));
  const std::string response = node::encode_message(node::JoinResponse{id, std::move(orders)});
  return node::encode_message(node::prove(token.secret, keys, node::JoinDirection::kResponse, response));
}

Result<std::string> serve_report(state::Cluster& cluster, const http::Request& request, NodeReports& reports) {
  HELIUM_ASSIGN(const auth::Caller caller, http::authenticate_request(request));
  if (!caller.claims) return fail(ErrorCode::kInvalid, "this cluster has no nodes");
  HELIUM_ASSIGN(const auto report, node::decode_message<node::NodeReport>(request.body));
  reports.add(caller.claims->node, report);
  HELIUM_ASSIGN(const node::NodeOrders orders, orders_for(cluster, caller.claims->node));
  return node::encode_message(
      node::ReportResponse{orders.digest == report.orders_digest ? node::NodeOrders() : orders});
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
  const auto with_cluster = [&engine](auto serve) {
    return [&engine, serve](const http::Request& request) {
      const auto cluster = engine.borrow_cluster();
      const Result<std::string> body = cluster ? serve(**cluster, request) : fail(cluster.error());
      return body ? http::Response{200, *body} : http::error_response(body.error());
    };
  };
  server.route_without_token("POST", "/v1/node/join", with_cluster(serve_join));
  server.route("POST", "/v1/node/report",
               with_cluster([&reports](state::Cluster& cluster, const http::Request& request) {
                 return serve_report(cluster, request, reports);
               }),
               auth::Action::kCallAsNode);
  server.route("GET", "/v1/node/reports",
               [&reports](const http::Request&) { return http::Response{200, list_reports(reports)}; });
}

}  // namespace helium::nodes
