#include "node/supervisor/pageserver_probes.h"

#include <chrono>
#include <future>
#include <map>
#include <utility>

#include "common/http/client.h"

namespace helium::supervisor {
namespace {

// Their sum is less than the time to detect a failed node, so a failover already knows which nodes to avoid.
constexpr std::chrono::milliseconds kProbeInterval{2000}, kProbeTimeout{2000};

}  // namespace

PageserverProbes::PageserverProbes(state::ClusterDir cluster) : cluster_(std::move(cluster)) {
  task_ = {kProbeInterval, PeriodicTask::FirstRun::kAfterInterval, [this] { probe_all(); }};
}

void PageserverProbes::probe_all() {
  if (!cluster_.refresh()) return;
  const state::ClusterConfig& config = cluster_.config;
  std::map<uint64_t, std::future<bool>> probes;
  for (const state::PageserverConfig& each : config.pageservers) {
    if (each.node == config.own_node || !config.runs_role(state::NodeRole::kCompute)) continue;
    // A response with any status shows that the link works.
    probes[each.id] = std::async([address = config.http_address(each)] {
      return http::request(address, "GET", "/v1/status", "", kProbeTimeout).has_value();
    });
  }
  std::set<uint64_t> failed;
  for (auto& [id, has_responded] : probes) {
    if (!has_responded.get()) failed.insert(id);
  }
  const MutexLock lock(mutex_);
  unreachable_ = std::move(failed);
}

std::set<uint64_t> PageserverProbes::unreachable() const {
  const MutexLock lock(mutex_);
  return unreachable_;
}

}  // namespace helium::supervisor
