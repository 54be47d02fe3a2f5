// Plans the loss of each zone, and reports what could not run in the others. A cluster with one zone has no such
// findings. The rule shared_zone covers the safekeepers.

#pragma once

#include "control/findings/finding.h"
#include "control/controller/node_overview.h"
#include "control/placement/plan_computes.h"
#include "control/store/cluster.h"

namespace helium::findings {

struct ZoneLossInput {
  std::vector<placement::ComputeNodeView> nodes;
  std::vector<placement::ComputeView> computes;
  // With limits, the units that each node can still guarantee, and those that each running endpoint needs.
  std::map<state::NodeId, double> free_units;
  std::map<std::string, double> needed_units;
};

// Reads the running endpoints, and some sleeping ones of each node. With limits, it sends a request to each node.
ZoneLossInput read_zone_loss_input(const state::Cluster& cluster);

// The function is pure.
void add_zone_loss_findings(const state::ClusterConfig& config, const controller::NodeOverview& overview,
                            const ZoneLossInput& input, Findings& findings);

}  // namespace helium::findings
