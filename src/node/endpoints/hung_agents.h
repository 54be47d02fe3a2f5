// Detects agents whose heartbeat (common/wire/agent_heartbeat.h) has stopped, and kills them.
// docs/operations/failover.md, "An agent that hangs", describes the behaviour.
//
// Threads: each object is used by one thread.

#pragma once

#include <chrono>
#include <optional>

#include "common/state/cluster_dir.h"
#include "common/state/endpoint.h"
#include "common/process/hang_watch.h"

namespace helium::node {

// Measures for how long the heartbeat of one agent has not changed.
class HeartbeatWatch {
 public:
  using Clock = std::chrono::steady_clock;
  struct Heartbeat {
    pid_t pid = 0;
    int64_t modified_nanos = 0;
    friend bool operator==(const Heartbeat&, const Heartbeat&) = default;
  };

  // Records an observation, and returns the time for which `heartbeat` has been the same. An empty `heartbeat` means
  // that no agent runs or that it has no heartbeat file. process::HangWatch explains which time counts.
  Timeout observe(Clock::time_point now, const std::optional<Heartbeat>& heartbeat);

 private:
  std::optional<Heartbeat> last_;
  process::HangWatch hang_{std::chrono::seconds(2)};
};

// Waits until an agent has exited after a stop signal, and kills it if it hangs. Returns false after `timeout`,
// but not before it is clear whether the agent hangs.
bool wait_for_stop_or_kill(const state::ClusterDir& cluster, const state::Endpoint& endpoint, Timeout timeout);

// Observes the agent's heartbeat. Kills the agent and returns true if it has been missing for `limit`, unless that is
// 0.
bool kill_if_hung(const state::ClusterDir& cluster, const state::Endpoint& endpoint, HeartbeatWatch& watch,
                  Timeout limit);

// Waits for the agent to exit. The deadline moves while the agent reports that its stop makes progress.
bool wait_for_agent_exit(const state::ClusterDir& cluster, const state::Endpoint& endpoint, Timeout remaining,
                         Timeout stall_timeout);

}  // namespace helium::node
