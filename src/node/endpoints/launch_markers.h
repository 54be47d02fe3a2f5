// A node keeps an empty file in run/launches for each endpoint whose agent may be running or frozen. Periodic work
// reads that directory, so that it need not check the sleeping endpoints.
//
// The markers are only hints. They are not durable, and errors are ignored, because ComputeMaintenance checks all
// endpoints at its start and at long intervals. Any thread or process of the node may call these functions.

#pragma once

#include <string>
#include <vector>

#include "common/state/cluster_dir.h"

namespace helium::node {

void add_launch_marker(const state::ClusterDir& cluster, const std::string& name);
// Removes the marker of an endpoint that was found stopped, unless the endpoint has just been launched again.
void remove_launch_marker(const state::ClusterDir& cluster, const std::string& name);
std::vector<std::string> list_launch_markers(const state::ClusterDir& cluster);

}  // namespace helium::node
