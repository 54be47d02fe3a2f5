// Reads the metrics of this machine's daemons, some of which listen only on loopback. Thread safe.

#pragma once

#include <string>
#include "common/http/server.h"
#include "common/state/cluster_dir.h"

namespace helium::node {

// Returns the metrics of the daemon with this Daemon::id, in Prometheus's text format. It blocks for some seconds if
// the daemon hangs. Errors: kNotFound if this node has no such daemon, and those of http::request().
Result<std::string> fetch_daemon_metrics(const state::ClusterDir& cluster, const std::string& id);

// Returns the response to a scrape.
http::Response metrics_response(Result<std::string> metrics);

// Adds GET /metrics/daemons/ID to the server of helium_node.
void add_daemon_metrics_route(http::Server& server, const state::ClusterDir& cluster);

}  // namespace helium::node
