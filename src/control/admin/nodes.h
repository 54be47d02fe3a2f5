// What the commands for nodes share with the commands that run on one machine. The functions block.

#pragma once

#include "control/controller/node_overview.h"
#include "control/store/cluster.h"

namespace helium::admin {

Result<state::NodeConfig> find_named_node(const state::Cluster& cluster, const std::string& name);
// Returns kInvalid with advice if the cluster runs on one machine.
Status check_has_network(const state::Cluster& cluster);
// Waits for some seconds until all nodes have applied a change of the keys. Prints a warning if some have not.
void warn_of_outdated_nodes(state::Cluster& cluster);

nlohmann::json nodes_as_json(const controller::NodeOverview& overview);
std::string nodes_as_table(const controller::NodeOverview& overview);

}  // namespace helium::admin
