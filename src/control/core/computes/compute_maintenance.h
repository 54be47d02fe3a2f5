// The periodic work of a node for its endpoints.

#pragma once

#include <map>
#include <string>

#include "control/core/endpoints/hung_agents.h"
#include "control/core/frozen/freezer.h"
#include "control/core/saved_caches/cache_budget.h"

namespace helium::control {

// Gives running agents the node's current trusted keys, freezes idle ones, kills those that hang or must not serve, and
// deletes the files of ended assignments. Call tick() about once a second, from one thread. The next call repeats
// whatever has failed.
class ComputeMaintenance {
 public:
  // `budget` is told which endpoints run, and must outlive this object.
  explicit ComputeMaintenance(SavedCacheBudget& budget) : budget_(budget) {}
  void tick(const state::Cluster& cluster);

 private:
  std::set<std::string> possibly_running(const state::Cluster& cluster);

  SavedCacheBudget& budget_;
  std::map<std::string, HeartbeatWatch> watches_;
  Freezer freezer_;
  uint64_t ticks_ = 0, ticks_without_lease_ = 0, next_full_check_ = 0;
};

// Tells the node's ComputeMaintenance, which may be in another process, that the endpoint's agent has been launched.
void announce_launch(const state::Cluster& cluster, const std::string& name);

// Deletes the directories of the endpoints that have left this node. That can take minutes.
void delete_removed_endpoints(const state::Cluster& cluster);

}  // namespace helium::control
