#include "node/supervisor/port_probes.h"

#include <future>
#include <thread>
#include "common/io/net.h"
#include "node/daemons/relay_client.h"

namespace helium::supervisor {
namespace {

// Their sum is less than the time to detect a failed node, so a failover already knows which nodes to avoid.
constexpr Timeout kProbeInterval{2000}, kAttemptTimeout{500};
constexpr int kProbeAttempts = 5;

// The attempts outlast the restart of a daemon, and the loss of some packets.
bool accepts_connections(const HostPort& address) {
  for (int attempt = 0; attempt < kProbeAttempts; ++attempt) {
    const auto end = std::chrono::steady_clock::now() + kAttemptTimeout;
    if (tcp_connect(address, kAttemptTimeout)) return true;
    std::this_thread::sleep_until(end);
  }
  return false;
}

}  // namespace

PortProbes::PortProbes(state::ClusterDir cluster) : cluster_(std::move(cluster)) {
  task_ = {kProbeInterval, PeriodicTask::FirstRun::kAfterInterval, [this] { probe_all(); }};
}

void PortProbes::probe_all() {
  if (!cluster_.refresh()) return;
  const state::ClusterConfig& config = cluster_.config;
  std::set<std::string> names;
  std::vector<std::future<void>> probes;
  const auto probe = [&](const char* role, uint64_t id, state::NodeId node, std::vector<HostPort> ports) {
    if (node == config.own_node) return;
    probes.push_back(std::async([this, name = *names.insert(fmt::format("{}-{}", role, id)).first, ports] {
      const bool is_reachable = std::ranges::all_of(ports, accepts_connections);
      const MutexLock lock(mutex_);
      if (is_reachable)
        unreachable_.erase(name);
      else
        unreachable_.insert(name);
    }));
  };
  for (const state::PageserverConfig& each : config.pageservers)
    probe("pageserver", each.id, each.node, {config.direct_address(each), config.http_address(each)});
  for (const state::SafekeeperConfig& each : config.safekeepers) {
    if (each.role != state::SafekeeperRole::kRetired)
      probe("safekeeper", each.id, each.node, {config.direct_address(each).pg(), config.direct_address(each).http()});
  }
  for (const state::NodeConfig& each : config.nodes) {
    probe("node", each.id, each.id, {{each.host, each.port}});
    if (node::runs_relay(each)) probe("relay", each.id, each.id, {node::relay_address(each)});
  }
  for (std::future<void>& each : probes) each.get();
  const MutexLock lock(mutex_);
  std::erase_if(unreachable_, [&](const std::string& name) { return !names.contains(name); });
}

std::set<std::string> PortProbes::unreachable() const {
  const MutexLock lock(mutex_);
  return unreachable_;
}

}  // namespace helium::supervisor
