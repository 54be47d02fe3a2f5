#include "compute/vfs/eviction/write_clock.h"

namespace helium::vfs {

void WriteClock::add_sample(uint32_t epoch, const std::vector<uint64_t>& running, Lsn lsn, uint32_t oldest_xid) {
  std::map<uint64_t, uint32_t> still_running;
  uint32_t settled_below = epoch;
  oldest_running_ = 0;
  for (const uint64_t xact : running) {
    const auto known = first_seen_.find(xact);
    const uint32_t since = still_running[xact] = known == first_seen_.end() ? epoch : known->second;
    if (!epoch_before(since - 1, settled_below)) continue;
    settled_below = since - 1;
    oldest_running_ = xact;
  }
  first_seen_ = std::move(still_running);
  pending_.push_back({oldest_xid == 0 ? settled_below : epoch, settled_below, lsn, oldest_xid});
}

std::optional<Horizon> WriteClock::advance(const std::function<bool(Lsn)>& can_serve) {
  std::optional<Horizon> latest;
  for (; !pending_.empty() && can_serve(pending_.front().lsn); pending_.pop_front()) latest = pending_.front();
  return latest;
}

}  // namespace helium::vfs
