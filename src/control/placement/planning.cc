#include "control/placement/planning.h"

#include <algorithm>

namespace helium::placement {

Sites::Sites(const ClusterView& cluster, const std::vector<DaemonView>& daemons) {
  all.reserve(daemons.size());
  for (const DaemonView& daemon : daemons) {
    const auto node = std::ranges::find(cluster.nodes, daemon.node, &NodeView::id);
    if (node != cluster.nodes.end()) all.push_back({&daemon, &*node});
  }
}

Site* Sites::find(uint64_t id) {
  const auto found = std::ranges::lower_bound(all, id, {}, &Site::id);
  return found != all.end() && found->id() == id ? &*found : nullptr;
}

bool Sites::is_up(uint64_t id) {
  const Site* site = find(id);
  return site != nullptr && site->health().is_up();
}

bool Sites::is_mass_failure(const Policy& policy) const {
  size_t nodes = 0, silent = 0, silent_for_long = 0;
  for (const Site& site : all) {
    bool is_first = true, has_daemon_up = false;
    Millis silence = Millis::max();
    for (const Site& other : all) {
      if (other.node != site.node) continue;
      is_first &= other.id() >= site.id();
      has_daemon_up |= other.health().is_up() || other.daemon->lacks_store;
      silence = std::min(silence, other.health().silence);
    }
    if (!is_first) continue;
    ++nodes;
    silent += !has_daemon_up;
    silent_for_long += !has_daemon_up && silence >= policy.mass_failure_delay;
  }
  return silent > nodes / 2 && silent_for_long <= nodes / 2;
}

}  // namespace helium::placement
