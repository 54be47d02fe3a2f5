// Applies the compute units of endpoints on this machine (docs/operations/compute-units.md).
//
// The functions block, and any thread or process may call them, but not under the cluster lock. Unless a comment says
// otherwise, they do nothing while the setting compute-limits is off.

#pragma once

#include "common/state/cluster_dir.h"
#include "common/state/config.h"
#include "common/state/endpoint.h"
#include "common/state/work_lock.h"
#include "node/limits/endpoint_groups.h"

namespace helium::node {

// Returns the cgroups of this machine's endpoints, even while the setting is off. A caller that changes guarantees must
// take lock_capacity() first, because the result knows which endpoints were frozen at the time of the call.
Result<limits::EndpointGroups> open_endpoint_groups(const state::ClusterDir& cluster);
Result<state::WorkLock> lock_capacity(const state::ClusterDir& cluster);

// Creates and removes a cgroup as a trial. The error says what this machine lacks.
Status check_limits_supported(const state::ClusterConfig& config);

Error no_capacity_error(std::string_view resource, double units);

// Brings the limits of these endpoints closer to their units if they run here, and removes the cgroups of stopped
// endpoints. It is called every second, so it only logs a failure.
void update_limits(const state::ClusterDir& cluster, const std::vector<state::Endpoint>& endpoints);

// Returns the capacity of this machine and what its endpoints use, even while the setting is off. Returns kIo if
// the machine cannot limit endpoints.
Result<limits::MachineLoad> measure_own_machine(const state::ClusterDir& cluster);

// Adds advice to the error of an operation on a cgroup.
Error cgroup_error(const Error& cause);

}  // namespace helium::node
