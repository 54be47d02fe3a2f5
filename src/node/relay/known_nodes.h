// KnownNodes holds the relay's copy of the list of nodes. The class is thread safe.

#pragma once

#include <algorithm>
#include <optional>
#include <vector>

#include "common/base/threads/mutex.h"
#include "common/state/config.h"

namespace helium::relay {

class KnownNodes {
 public:
  explicit KnownNodes(const state::ClusterConfig& config)
      : own_(config.own_node), control_port_(config.control.listen.http_port), nodes_(config.nodes) {}

  void set(std::vector<state::NodeConfig> nodes) {
    const MutexLock lock(mutex_);
    nodes_ = std::move(nodes);
  }

  state::NodeId own() const { return own_; }
  HostPort control_address(const state::NodeConfig& node) const { return {node.host, control_port_}; }
  std::vector<state::NodeConfig> all() const {
    const MutexLock lock(mutex_);
    return nodes_;
  }
  std::vector<state::NodeConfig> with_role(state::NodeRole role) const {
    std::vector<state::NodeConfig> nodes = all();
    std::erase_if(nodes, [role](const state::NodeConfig& each) { return !each.has_role(role); });
    return nodes;
  }
  std::optional<state::NodeConfig> find(state::NodeId id) const {
    const MutexLock lock(mutex_);
    const auto found = std::ranges::find(nodes_, id, &state::NodeConfig::id);
    return found == nodes_.end() ? std::nullopt : std::optional(*found);
  }

 private:
  const state::NodeId own_;
  const uint16_t control_port_;
  mutable Mutex mutex_;
  std::vector<state::NodeConfig> nodes_ GUARDED_BY(mutex_);
};

}  // namespace helium::relay
