#include "pageserver/wal/broker_updates.h"

namespace helium::pageserver {

bool BrokerUpdates::save(const TenantTimelineId& id, uint64_t safekeeper_id, const Update& update) {
  if (!updates_.contains(id)) {
    ++new_timelines_;
    if (updates_.size() >= timelines_max_) return false;
  }
  updates_[id][safekeeper_id] = update;
  return true;
}

BrokerUpdates::BySafekeeper BrokerUpdates::of(const TenantTimelineId& id) const {
  const auto found = updates_.find(id);
  return found == updates_.end() ? BySafekeeper() : found->second;
}

std::vector<TenantTimelineId> BrokerUpdates::take_timelines_to_review() {
  if (new_timelines_ <= updates_.size() / 4) return {};
  new_timelines_ = 0;
  std::vector<TenantTimelineId> ids;
  for (const auto& [id, updates] : updates_) ids.push_back(id);
  return ids;
}

}  // namespace helium::pageserver
