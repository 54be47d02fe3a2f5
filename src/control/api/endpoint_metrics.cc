#include "control/api/endpoint_metrics.h"

#include <memory>
#include <nlohmann/json.hpp>

#include "common/http/client.h"
#include "common/state/endpoint.h"
#include "control/core/computes/assignments.h"
#include "control/core/computes/node_calls.h"
#include "control/store/documents.h"
#include "control/store/endpoint_records.h"

namespace helium::api {
namespace {

// `address` is the address under which the client has reached this server.
Result<http::Response> list_scrape_targets(control::Engine& engine, const std::string& address) {
  HELIUM_ASSIGN(const std::shared_ptr<state::Cluster> cluster, engine.borrow_cluster());
  nlohmann::json targets = nlohmann::json::array();
  for (const state::Endpoint& endpoint : control::running_endpoints(*cluster)) {
    targets.push_back({{"targets", nlohmann::json::array({address})},
                       {"labels",
                        {{"__metrics_path__", "/metrics/endpoints/" + endpoint.id()},
                         {"project", to_string(endpoint.tenant)},
                         {"branch", endpoint.branch_id},
                         {"endpoint", endpoint.id()}}}});
  }
  return http::Response{200, json_text(targets)};
}

Result<http::Response> relay_agent_metrics(control::Engine& engine, const std::string& id) {
  HELIUM_ASSIGN(const std::shared_ptr<state::Cluster> cluster, engine.borrow_cluster());
  HELIUM_ASSIGN(const state::Endpoint endpoint, control::find_endpoint_by_id(*cluster, id));
  // A suspension is no failure of the scrape.
  std::string text = "helium_compute_up 0\n";
  if (control::find_compute(*cluster, endpoint) && !control::is_frozen_on_its_node(*cluster, endpoint)) {
    HELIUM_ASSIGN(
        text, http::expect_ok(control::call_agent(*cluster, endpoint, "GET", "/metrics", "", std::chrono::seconds(5))));
  }
  return http::Response{200, std::move(text), "text/plain; version=0.0.4"};
}

http::Response response_or_error(Result<http::Response> response) {
  return response ? std::move(*response) : http::error_response(response.error());
}

}  // namespace

void add_endpoint_metrics_routes(http::Server& server, control::Engine& engine) {
  server.route("GET", "/metrics/endpoints", [&engine](const http::Request& request) {
    return response_or_error(list_scrape_targets(engine, request.header("host")));
  });
  server.route("GET", "/metrics/endpoints/:id", [&engine](const http::Request& request) {
    return response_or_error(relay_agent_metrics(engine, request.params.at("id")));
  });
}

}  // namespace helium::api
