// Measures what the endpoints of all nodes use, for the API and for the records of usage.

#pragma once

#include <chrono>
#include <map>
#include <optional>
#include <string>

#include "common/base/threads/mutex.h"
#include "common/state/endpoint.h"
#include "control/store/cluster.h"
#include "node/limits/endpoint_groups.h"

namespace helium::control {

// Returns the capacity of a node and what its endpoints use. Blocks, and returns
// kUnavailable if the node does not respond.
Result<limits::MachineLoad> measure_node(const state::Cluster& cluster, state::NodeId node);

// Keeps the latest measurement of each endpoint that runs with limits, in memory. Thread safe.
class UnitMeter {
 public:
  using Clock = std::chrono::steady_clock;
  struct Sample {
    limits::RunningGroup group;
    double used_cores = 0;  // The average since the previous sample.
    Clock::time_point taken_at;

    double current_units(const Endpoint& endpoint) const {
      return limits::current_units(used_cores, group.usage, endpoint.api_settings.max_units);
    }
  };

  // Measures all nodes. The endpoints of a node that does not respond have no sample afterwards.
  void measure(const state::Cluster& cluster);
  std::optional<Sample> find(const std::string& endpoint) const;
  // Returns the size for which the running endpoint is charged now. Without a sample, that is its minimum.
  double charged_units(const Endpoint& endpoint) const;

 private:
  mutable Mutex mutex_;
  std::map<std::string, Sample> samples_ GUARDED_BY(mutex_);
};

// Returns the meter of this process. Only helium_control fills it.
UnitMeter& unit_meter();

}  // namespace helium::control
