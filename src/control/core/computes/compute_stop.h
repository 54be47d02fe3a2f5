// Stops computes on any node, and ends their assignments. The functions block, and take the lock of the endpoint's
// timeline. The caller must not hold the cluster lock.

#pragma once

#include <string>
#include <vector>

#include "common/base/result.h"
#include "common/state/endpoint.h"
#include "control/core/computes/assignment_protocol.h"
#include "control/store/cluster.h"
#include "node/daemons/daemons.h"

namespace helium::control {

// Makes sure that the endpoint's node neither runs nor wakes it any more. If the node does not confirm that, a primary
// is fenced. Returns the errors of fence_timeline().
Status end_assignment(const state::Cluster& cluster, const Endpoint& endpoint, bool removes_files = false);

// Like end_assignment() for a stopped endpoint, but if the node confirms, the assignment and the saved roles stay.
Status forbid_wakes_by_node(const state::Cluster& cluster, const Endpoint& endpoint);

// Ends the assignment if it is for another timeline than the endpoint's. A recovery or a restore of the cluster leaves
// such a compute behind, if it could not reach the node. The cluster must be up to date.
Status end_assignment_of_old_timeline(const state::Cluster& cluster, const std::string& name);

// Asks the endpoint's node under the lock of launches. If no agent runs, it imports the settings of ALTER SYSTEM, and
// records in the assignment that the endpoint needs no failover. Returns kTimeout at once if that lock is in use.
Status record_stop(const state::Cluster& cluster, const Endpoint& endpoint);

// Returns the host that uses the cluster's state, nodes and safekeepers. Both arguments must outlive it.
AssignmentHost assignment_host(const state::Cluster& cluster, const Endpoint& endpoint);

// Deletes the role lists that the branch's other primaries saved for the proxy, because this endpoint may change roles.
// Fails if control.db cannot be read.
Status drop_stale_role_caches(const state::Cluster& cluster, const Endpoint& endpoint);
// A sandbox is killed after 6 s. Its processes then need time to exit, because their processor limit still applies.
inline constexpr Timeout kEndpointImmediateStopTimeout = std::chrono::seconds(30);

// Stops all the endpoints concurrently. Returns kTimeout if one does not exit, for example because a fast stop needs a
// quorum. For a fast stop, the timeout counts from the last progress that the agent reports. If a node does not
// respond, the assignment ends instead.
Status stop_computes(const state::Cluster& cluster, const std::vector<Endpoint>& endpoints, node::StopMode mode,
                     Timeout timeout);

// Call this after a stop, with the endpoints that ran before it. Returns kUncleanStop if any lost its unlogged tables.
Status check_stopped_cleanly(const state::Cluster& cluster, const std::vector<Endpoint>& endpoints);

}  // namespace helium::control
