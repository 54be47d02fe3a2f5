// Samples the running endpoints for the console's charts. That neither starts an endpoint nor counts as its activity.
// The functions block and are thread safe.

#pragma once

#include <map>
#include <optional>
#include "common/state/endpoint.h"
#include "control/core/operations/engine.h"
#include "control/api/monitoring/time_series.h"

namespace helium::api {

// Adds the work that takes, uploads and removes samples. It does nothing until the cluster has a user, so a cluster
// whose console is never opened pays nothing.
void add_chart_reconcilers(control::Engine& engine);

// Returns the endpoint's series. It first takes a sample, unless the last one is only a few seconds old.
TimeSeries current_series(const state::Cluster& cluster, const state::Endpoint& endpoint);

struct ProjectLoad {
  double cpu_cores = 0, memory_bytes = 0;
};

// Returns what the running endpoints of each project used at their latest sample. It does no I/O.
std::map<TenantId, ProjectLoad> current_project_loads();

// Returns the agent's response to /v1/statistics/TOPIC, or nullopt if the endpoint is not running.
Result<std::optional<nlohmann::json>> fetch_statistics(const state::Cluster& cluster, const state::Endpoint& endpoint,
                                                       const std::string& topic);

}  // namespace helium::api
