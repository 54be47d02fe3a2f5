// The periodic work of a node for its endpoints.

#pragma once

#include <map>
#include <string>

#include "common/base/threads/slow_scan.h"
#include "common/state/cluster_dir.h"
#include "node/endpoints/cache_budget.h"
#include "node/endpoints/freezer.h"
#include "node/endpoints/hung_agents.h"
#include "common/wire/agent_heartbeat.h"

namespace helium::node {

// Gives running agents the node's current trusted keys, freezes idle ones, kills those that hang, and
// deletes the files of ended assignments. Call tick() about once a second, from one thread. The next call repeats
// whatever has failed.
class ComputeMaintenance {
 public:
  // `budget` is told which endpoints run, and must outlive this object.
  explicit ComputeMaintenance(CacheBudget& budget) : budget_(budget) { sweep_.on_scanned(0); }
  void tick(const state::ClusterDir& cluster);

 private:
  std::set<std::string> possibly_running(const state::ClusterDir& cluster);

  CacheBudget& budget_;
  std::map<std::string, HeartbeatWatch> watches_;
  Freezer freezer_;
  SlowScan full_check_{std::chrono::seconds(0)}, sweep_{std::chrono::minutes(10)};
};

// Reads the heartbeats of the running agents. It writes no file, so it works while the disk hangs. Call it once a
// second.
void read_heartbeats(const state::ClusterDir& cluster);
// Returns NodeReport::endpoints as of that function's last call. Thread safe.
std::map<std::string, wire::EndpointHealth> reported_endpoint_health();

}  // namespace helium::node
