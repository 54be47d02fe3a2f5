#include "control/core/endpoints/running_endpoints.h"

#include "control/core/computes/assignments.h"
#include "control/core/endpoints/endpoint_node.h"
#include "control/core/endpoints/endpoint_records.h"
#include "control/core/frozen/frozen_records.h"

namespace helium::control {

std::vector<Endpoint> RunningEndpoints::list(const state::Cluster& cluster, std::vector<Endpoint>* stopped) {
  const auto is_running = [&](const std::string& name) {
    return process::running_pid(cluster.endpoint_files(name).pid_file).has_value();
  };
  std::set<std::string> remote;
  for (const state::NodeConfig& node : cluster.config.nodes) {
    if (!may_run_endpoints(node)) continue;
    for (const Assignment& each : active_assignments_on(cluster, node.id).value_or(std::vector<Assignment>())) {
      if (!each.is_running) continue;
      names_.insert(each.name);  // This also finds an endpoint that this node has woken without the control plane.
      if (node.id != cluster.config.own_node) remote.insert(each.name);
    }
  }
  if (const auto launches = cluster.state().records().changes_since(revision_, {kLaunchKind})) {
    revision_ = launches->revision;
    for (const state::Document& launch : launches->written) {
      if (!launches->is_complete || is_running(launch.id)) names_.insert(launch.id);
    }
  }
  // A launch is not recorded if the disk is full, or if the launching process is killed at that moment.
  if (const auto now = std::chrono::steady_clock::now(); now >= next_full_check_) {
    next_full_check_ = now + std::chrono::minutes(1);
    const auto documents = cluster.state().records().select({.kind = state::kEndpointKind});
    for (size_t i = 0; documents && i < documents->size(); ++i) {
      if (is_running((*documents)[i].id)) names_.insert((*documents)[i].id);
    }
  }
  std::vector<Endpoint> running;
  std::erase_if(names_, [&](const std::string& name) {
    // A thaw is no launch, so the name must stay.
    if (!remote.contains(name) && is_frozen(cluster, name)) return false;
    Result<Endpoint> endpoint = find_endpoint(cluster, name);
    const bool runs = endpoint && !is_local(cluster.config, *endpoint) ? remote.contains(name) : is_running(name);
    std::vector<Endpoint>* destination = runs ? &running : stopped;
    if (endpoint && destination != nullptr) destination->push_back(std::move(*endpoint));
    return !runs;
  });
  return running;
}

}  // namespace helium::control
