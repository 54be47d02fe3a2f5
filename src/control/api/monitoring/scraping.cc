#include "control/api/monitoring/scraping.h"

#include <nlohmann/json.hpp>
#include "common/http/client.h"
#include "control/api/access/access.h"
#include "control/core/api_keys.h"
#include "control/core/computes/assignments.h"
#include "control/core/computes/node_calls.h"
#include "control/election/leadership.h"
#include "control/store/endpoint_records.h"
#include "common/state/json_documents.h"
#include "node/daemons/daemon_metrics.h"
#include "node/daemons/front.h"

namespace helium::api {
namespace {

constexpr std::chrono::seconds kScrapeTimeout{5};

bool has_metrics_key(const state::Cluster& cluster, const http::Request& request) {
  const Result<control::ApiKey> key = control::authenticate(cluster, bearer_secret(request), request.peer);
  return key && key->is_metrics_only && !key->has_expired(state::unix_millis());
}

// Returns the targets in the format of Prometheus's HTTP service discovery. All have the address that the client has
// used. No label may be called `node`, `zone` or `daemon`, because Prometheus would rename the metrics' own labels.
Result<json> list_scrape_targets(const state::Cluster& cluster, const http::Request& request) {
  json targets = json::array();
  const auto add = [&](const std::string& path, json labels) {
    labels["__metrics_path__"] = path;
    targets.push_back({{"targets", json::array({request.header("host")})}, {"labels", std::move(labels)}});
  };
  state::ClusterDir as_node = cluster;
  for (const state::NodeConfig& each : cluster.config.nodes) {
    as_node.config.own_node = each.id;
    for (const node::Daemon& daemon : node::all_daemons(as_node)) {
      const std::string instance = each.name + "/" + daemon.id;
      add("/metrics/nodes/" + instance, {{"instance", instance},
                                         {"instance_node", each.name},
                                         {"component", daemon.id.substr(0, daemon.id.find('-'))}});
    }
  }
  HELIUM_ASSIGN(const std::vector<state::Endpoint> running, control::running_endpoints(cluster));
  for (const state::Endpoint& endpoint : running) {
    add("/metrics/endpoints/" + endpoint.id(), {{"instance", endpoint.id()},
                                                {"instance_node", state::node_name_of(cluster.config, endpoint)},
                                                {"component", "endpoint"},
                                                {"project", to_string(endpoint.tenant)},
                                                {"branch", endpoint.branch_id},
                                                {"endpoint", endpoint.id()}});
  }
  return targets;
}

Result<std::string> scrape_daemon(const state::Cluster& cluster, const std::string& node_name, const std::string& id) {
  const auto found = std::ranges::find(cluster.config.nodes, node_name, &state::NodeConfig::name);
  // The id becomes part of a request with the control plane's token, so it must not be able to change the path.
  if (found == cluster.config.nodes.end() || id.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789-") != id.npos)
    return fail(ErrorCode::kNotFound, "the cluster has no such node or daemon");
  if (found->id == cluster.config.own_node) return node::fetch_daemon_metrics(cluster, id);
  return http::expect_ok(
      http::request(node::node_agent_address(cluster, *found), "GET", "/metrics/daemons/" + id, "", kScrapeTimeout));
}

Result<std::string> scrape_endpoint(control::Engine& engine, const std::string& id) {
  HELIUM_ASSIGN(const std::shared_ptr<state::Cluster> cluster, engine.borrow_cluster());
  HELIUM_ASSIGN(const state::Endpoint endpoint, control::find_endpoint_by_id(*cluster, id));
  // A suspension is no failure of the scrape.
  if (!control::find_compute(*cluster, endpoint) || control::is_frozen_on_its_node(*cluster, endpoint))
    return "helium_compute_up 0\n";
  return http::expect_ok(control::call_agent(*cluster, endpoint, "GET", "/metrics", "", kScrapeTimeout));
}

}  // namespace

http::Server::Handler with_scraping(control::Engine& engine, http::Server::Handler next) {
  // Nodes accept orders for their endpoints only from the leader.
  const http::Server::Handler scrape_on_leader =
      election::on_leader("endpoint metrics", [&engine](const http::Request& request) {
        return node::metrics_response(scrape_endpoint(engine, request.path.at(2)));
      });
  return [&engine, scrape_on_leader, next = std::move(next)](const http::Request& request) -> http::Response {
    const std::vector<std::string>& path = request.path;
    if (request.method != "GET" || path.empty() || path[0] != "metrics") return next(request);
    const Result<std::shared_ptr<state::Cluster>> cluster = engine.borrow_cluster();
    if (!cluster) return http::error_response({ErrorCode::kUnavailable, "the server cannot read its state"});
    if (!has_metrics_key(**cluster, request))
      return {401, json_text({{"msg", "the request has no valid key for metrics"},
                              {"hint", "Create one with 'helium api-key create NAME --metrics'."}})};
    if (path.size() == 2 && path[1] == "targets") {
      const Result<json> targets = list_scrape_targets(**cluster, request);
      if (!targets) return http::error_response({ErrorCode::kUnavailable, "the server cannot read its state"});
      return {200, json_text(*targets)};
    }
    if (path.size() == 3 && path[1] == "endpoints") return scrape_on_leader(request);
    if (path.size() == 4 && path[1] == "nodes")
      return node::metrics_response(scrape_daemon(**cluster, path[2], path[3]));
    return http::error_response(
        {ErrorCode::kNotFound, "this path has no metrics", "/metrics/targets lists the paths."});
  };
}

}  // namespace helium::api
