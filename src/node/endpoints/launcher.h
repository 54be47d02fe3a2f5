// Starts agents and jobs on this machine, under their limits and in their sandboxes. The functions block.

#pragma once

#include <optional>
#include <string>
#include <vector>

#include "common/base/result.h"
#include "common/process/spawn.h"
#include "common/state/cluster_dir.h"
#include "common/state/endpoint.h"
#include "common/state/work_lock.h"
#include "node/endpoints/agents.h"

namespace helium::node {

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
Result<Reservation> reserve_capacity(const state::ClusterDir& cluster, const state::Endpoint& endpoint);

// The part of launch_compute() that needs no stored state. The endpoint's directory must have its registration, and
// `flags` must name its credentials if authentication is on.
Result<LaunchedCompute> spawn_agent(const state::ClusterDir& cluster, const state::Endpoint& endpoint, bool takes_over,
                                    const std::vector<std::string>& flags);

// If the disk has no space for the registration and the log, removes the stopped endpoint's saved cache and prints a
// message.
void free_space_for_launch(const state::ClusterDir& cluster, const state::Endpoint& endpoint);

// Starts helium_transfer, also in a cluster without isolation. Unless `options` has an environment, it gets
// process::restricted_environment(). With compute limits, it gets `units`, and with
// isolation also a sandbox. Errors: kNoCapacity, and those of process::spawn().
Result<pid_t> spawn_transfer(const state::ClusterDir& cluster, wire::ComputeUnits units, process::SpawnOptions options);

}  // namespace helium::node
