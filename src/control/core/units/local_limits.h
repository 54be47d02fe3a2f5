// Applies the compute units of endpoints on this machine (docs/operations/compute-units.md).
//
// The functions block, and any thread or process may call them, but not under the cluster lock. Unless a comment says
// otherwise, they do nothing while the setting compute-limits is off.

#pragma once

#include "control/core/endpoints/endpoints.h"
#include "control/limits/endpoint_groups.h"
#include "control/state/work_lock.h"

namespace helium::control {

// Returns the minimum size of a new endpoint for which the user has chosen none.
// With limits it is the smallest size, because each running endpoint takes its minimum from the machine's capacity.
inline double default_min_units(const state::ClusterConfig& config) {
  return config.compute_limits.enabled ? wire::kUnitsMin : 1;
}

// Returns the cgroups of this machine's endpoints, even while the setting is off. A caller that changes guarantees must
// take lock_capacity() first, because the result knows which endpoints were frozen at the time of the call.
Result<limits::EndpointGroups> open_endpoint_groups(const state::Cluster& cluster);
Result<state::WorkLock> lock_capacity(const state::Cluster& cluster);
// A temporary endpoint has no size of its own. It may grow as large as any other endpoint of its project.
wire::ComputeUnits units_for_launch(const state::Cluster& cluster, const Endpoint& endpoint);

// Creates and removes a cgroup as a trial. The error says what this machine lacks.
Status check_limits_supported(const state::ClusterConfig& config);

// Returns kInvalidRequest if the endpoint's settings need more shared memory than half of its memory limit. PostgreSQL
// would start with them, and be killed once its buffers fill. Does no I/O, so the cluster lock may be held.
Status check_settings_fit_size(const state::ClusterConfig& config, const Endpoint& endpoint);

// Returns kNotAllowed if a caller of the API raises a size above the setting compute-units-max. Does no I/O.
Status check_size_is_allowed(const state::ClusterConfig& config, const ApiSettings& before, const ApiSettings& after);

// The capacity that has been reserved for an agent. Keep the object until the agent's process exists, and no longer,
// because other launches wait for it.
struct Reservation {
  std::optional<state::WorkLock> lock;
  std::vector<Fd> cgroup_files;
  std::vector<std::string> agent_flags;

  // Puts the calling process under the limits. It is meant for SpawnOptions::before_exec.
  bool enter() const;
};
// Returns kNoCapacity if the machine cannot guarantee the endpoint's minimum size.
Result<Reservation> reserve_capacity(const state::Cluster& cluster, const Endpoint& endpoint);
Error no_capacity_error(std::string_view resource, double units);

// Brings the limits of these endpoints closer to their units if they run here, and removes the cgroups of stopped
// endpoints. It is called every second, so it only logs a failure.
void update_limits(const state::Cluster& cluster, const std::vector<Endpoint>& endpoints);

// Returns the capacity of this machine and what its endpoints use, even while the setting is off. Returns kIo if
// the machine cannot limit endpoints.
Result<limits::MachineLoad> measure_own_machine(const state::Cluster& cluster);

}  // namespace helium::control
