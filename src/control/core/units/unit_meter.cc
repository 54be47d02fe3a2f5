#include "control/core/units/unit_meter.h"

#include <algorithm>

#include "control/core/computes/assignments.h"
#include "control/core/computes/node_calls.h"
#include "node/endpoints/compute_messages.h"

namespace helium::control {

Result<limits::MachineLoad> measure_node(const state::Cluster& cluster, state::NodeId node) {
  HELIUM_ASSIGN(const node::ComputeReply reply,
                send_compute_order(cluster, node, {.action = node::ComputeAction::kMeasure}));
  return node::decode_machine_load(reply.data);
}

void UnitMeter::measure(const state::Cluster& cluster) {
  std::set<state::NodeId> nodes{cluster.config.own_node};
  for (const state::NodeConfig& node : cluster.config.nodes) {
    if (may_run_endpoints(node)) nodes.insert(node.id);
  }
  if (!cluster.config.compute_limits.enabled) nodes.clear();
  std::map<std::string, Sample> samples;
  for (const state::NodeId node : nodes) {
    const limits::MachineLoad load = measure_node(cluster, node).value_or(limits::MachineLoad());
    for (const limits::RunningGroup& group : load.groups) {
      Sample& sample = samples[group.endpoint] = {.group = group, .taken_at = Clock::now()};
      const std::optional<Sample> previous = find(group.endpoint);
      if (!previous) continue;
      // The counter begins again when the endpoint restarts.
      const double cpu_seconds = std::max(0.0, group.usage.cpu_seconds - previous->group.usage.cpu_seconds);
      sample.used_cores = cpu_seconds / std::chrono::duration<double>(sample.taken_at - previous->taken_at).count();
    }
  }
  const MutexLock lock(mutex_);
  samples_ = std::move(samples);
}

std::optional<UnitMeter::Sample> UnitMeter::find(const std::string& endpoint) const {
  const MutexLock lock(mutex_);
  const auto found = samples_.find(endpoint);
  return found == samples_.end() ? std::nullopt : std::optional(found->second);
}

double UnitMeter::charged_units(const Endpoint& endpoint) const {
  const std::optional<Sample> sample = find(endpoint.name);
  return sample ? sample->current_units(endpoint) : endpoint.api_settings.min_units;
}

UnitMeter& unit_meter() {
  static auto* const meter = new UnitMeter;  // Threads may use it after main() returns.
  return *meter;
}

}  // namespace helium::control
