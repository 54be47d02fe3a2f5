// Freezes the idle endpoints of this machine, and thaws or stops them (docs/protocols/freezing.md).
//
// The functions block. Any thread or process may call them, but not under the cluster lock.

#pragma once

#include "common/state/cluster_dir.h"
#include "common/state/endpoint.h"
#include "node/limits/endpoint_groups.h"

namespace helium::node {

// Returns the argument with which an agent pauses when it is idle, or nullopt if the endpoint must stop instead. Call
// it after the registration has been written.
std::optional<std::string> pause_flag(const state::ClusterDir& cluster, const state::Endpoint& endpoint,
                                      const limits::Cgroup& group);

// Signals the oldest frozen endpoints to stop, until the others fit beside a further guarantee of `units`.
void free_frozen_memory(const state::ClusterDir& cluster, const limits::EndpointGroups& groups, double units);

// Signals a frozen endpoint to stop cleanly, unless a client is waking it. `reason` is a clause for the log.
void stop_frozen(const state::ClusterDir& cluster, const std::string& name, std::string_view reason);

// Makes a paused endpoint serve again, if its agent has started with an equivalent of `registration`, the machine has
// the capacity, and no other primary has been elected. Otherwise it stops the endpoint and returns false. Returns
// kUnavailable if the safekeepers do not respond, and the endpoint then stays paused.
Result<bool> resume_or_stop(const state::ClusterDir& cluster, const state::Endpoint& endpoint,
                            const std::string& registration);

// Call tick() about once a second, from one thread of each machine. The next call repeats whatever has failed.
class Freezer {
 public:
  // `running` has the endpoints that run on this machine and are not frozen.
  void tick(const state::ClusterDir& cluster, const std::vector<state::Endpoint>& running);

 private:
  uint64_t ticks_ = 0;
};

}  // namespace helium::node
