// LeaseGrantor responds to the requests for node leases in one process (lease.h). The class is thread safe.

#pragma once

#include <map>
#include "common/base/threads/mutex.h"
#include "node/daemons/lease.h"
#include "node/daemons/relay_messages.h"

namespace helium::node {

class LeaseGrantor {
 public:
  // It refuses a node that is not among `nodes`.
  LeaseResponse respond(const LeaseRequest& request, const std::vector<state::NodeConfig>& nodes) {
    const auto holder = std::ranges::find(nodes, request.node, &state::NodeConfig::id);
    const bool is_removed = holder == nodes.end();
    if (is_removed && request.exclusion != kRemovalExclusion) return {};
    const MutexLock lock(mutex_);
    const auto now = std::chrono::duration_cast<LeaseTime>(std::chrono::steady_clock::now() - started_at_);
    LeaseGrants& grants = grants_.try_emplace(request.node, LeaseTime(0)).first->second;
    grants.on_state(is_removed ? kRemovalExclusion : holder->exclusions, is_removed || holder->is_excluded);
    if (request.exclusion == 0) return {grants.grant(now)};
    const std::optional<LeaseTime> remaining = grants.time_until_lost(now, request.exclusion);
    return remaining ? LeaseResponse{false, static_cast<uint32_t>(remaining->count())} : LeaseResponse();
  }

 private:
  const std::chrono::steady_clock::time_point started_at_ = std::chrono::steady_clock::now();
  Mutex mutex_;
  std::map<state::NodeId, LeaseGrants> grants_ GUARDED_BY(mutex_);
};

}  // namespace helium::node
