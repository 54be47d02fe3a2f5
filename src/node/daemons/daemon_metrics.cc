#include "node/daemons/daemon_metrics.h"

#include "common/http/client.h"
#include "node/daemons/front.h"

namespace helium::node {

Result<std::string> fetch_daemon_metrics(const state::ClusterDir& cluster, const std::string& id) {
  for (const Daemon& daemon : all_daemons(cluster)) {
    if (daemon.id == id)
      return http::expect_ok(http::request(daemon.status, "GET", "/metrics", "", std::chrono::seconds(4)));
  }
  return fail(ErrorCode::kNotFound, "the node has no such daemon");
}

http::Response metrics_response(Result<std::string> metrics) {
  if (!metrics) return http::error_response(metrics.error());
  return {200, std::move(*metrics), "text/plain; version=0.0.4"};
}

void add_daemon_metrics_route(http::Server& server, const state::ClusterDir& cluster) {
  server.route("GET", "/metrics/daemons/:id", [cluster](const http::Request& request) {
    state::ClusterDir current = cluster;
    (void)current.refresh();  // If the disk has failed, the configuration from the start still names most daemons.
    return metrics_response(fetch_daemon_metrics(current, request.params.at("id")));
  });
}

}  // namespace helium::node
