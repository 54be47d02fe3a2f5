#include "node/supervisor/agent.h"

#include <prometheus/registry.h>

#include "common/base/daemon.h"
#include "common/base/output.h"
#include "common/http/server.h"
#include "common/process/process.h"
#include "node/daemons/front.h"
#include "node/daemons/node_orders.h"
#include "node/supervisor/compute_routes.h"
#include "node/supervisor/marker_watch.h"
#include "node/supervisor/port_probes.h"
#include "node/supervisor/reporter.h"
#include "node/supervisor/supervisor.h"
#include "node/supervisor/takeover_route.h"
#include "node/daemons/daemon_metrics.h"
#include "node/endpoints/compute_maintenance.h"

namespace helium::supervisor {
namespace {

using namespace std::chrono_literals;

Status serve_node() {
  HELIUM_ASSIGN(state::ClusterDir cluster, state::ClusterDir::open());
  const state::NodeConfig* const own = cluster.config.find_node(cluster.config.own_node);
  const DirWatch dir(cluster.dir());
  StoreContact store_contact;
  const PeriodicTask marker_watch = start_marker_watch(cluster, store_contact);
  Supervisor supervisor(cluster);
  PortProbes probes(cluster);
  const auto make_report = [&] {
    node::NodeReport report = supervisor.report();
    report.unreachable = probes.unreachable();
    report.endpoints = node::reported_endpoint_health();
    store_contact.describe(report);
    return report;
  };
  Reporter reporter(cluster, make_report);

  http::Server server(std::make_shared<prometheus::Registry>());
  server.set_status([] { return R"({"status":"running"})"; });
  server.route("POST", "/v1/report_now", [&](const http::Request&) {
    reporter.report_now(800ms);
    return http::Response{200, "{}"};
  });
  server.route("POST", "/v1/renew_key", [&](const http::Request&) {
    const Status requested = node::request_key_renewal(cluster);
    return requested ? http::Response{200, "{}"} : http::error_response(requested.error());
  });
  const auto describe_last_report = [&](const http::Request&) {
    return http::Response{200, node::encode_message(nlohmann::json{{"error", reporter.last_error()}})};
  };
  server.route("GET", "/v1/last_report", describe_last_report, auth::Action::kCallAsNode);
  add_takeover_route(server);
  node::add_daemon_metrics_route(server, cluster);
  const std::vector<PeriodicTask> compute_tasks = add_compute_routes(server, cluster);
  HELIUM_TRY(server.start(node::node_agent_address(cluster, *own)));
  log::info("node agent started", {{"node", own->id}, {"name", own->name}});
  while (wait_for_stop(dir, 200ms) == 0) process::reap_daemons();
  log::info("node agent is stopping");
  std::_Exit(0);  // Do not join the threads, which may wait for a daemon or for another node.
}

}  // namespace

Error run_agent() {
  output_to_log = true;
  state::ClusterDir::acts_as_node = true;
  return serve_node().error();
}

}  // namespace helium::supervisor
