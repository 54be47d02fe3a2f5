// Runs the endpoints that are assigned to this node. helium_node calls these functions for the control plane's orders,
// and the control plane calls them directly for its own node.
//
// The functions use no other state than the saved assignments and the configuration. They block, and any thread or
// process may call them.

#pragma once

#include <string>

#include "common/state/cluster_dir.h"
#include "common/state/endpoint.h"
#include "node/endpoints/agents.h"
#include "node/endpoints/compute_messages.h"

namespace helium::node {

// Returns kExists, and changes nothing, if the order's start number is outdated.
Result<ComputeReply> execute_compute_order(const state::ClusterDir& cluster, const ComputeOrder& order);
// Executes an order with the action kStart. launch_compute() explains `takes_over`.
Result<LaunchedCompute> start_assigned_compute(const state::ClusterDir& cluster, const ComputeOrder& order,
                                               bool takes_over);
// Gives the next list a new instance, so that the leader starts the stopped endpoints that never suspend.
void report_unordered_exit();
// Returns true if the endpoint may have subscriptions, and has not suspended itself.
bool must_resume_subscriptions(const state::ClusterDir& cluster, const std::string& name);
// Starts a sleeping endpoint again with its last start number, and waits until it accepts connections. Returns
// kNotFound if it is not assigned to this node.
Status wake_assigned_compute(const state::ClusterDir& cluster, const std::string& name);

}  // namespace helium::node
