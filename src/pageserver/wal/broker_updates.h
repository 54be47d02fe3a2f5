// BrokerUpdates keeps the latest broker update of each timeline and safekeeper, for timelines that are loaded later.
// The broker does not repeat the update of an idle timeline. The class does no I/O, and is not thread safe.

#pragma once

#include <map>
#include <vector>

#include "common/base/ids.h"
#include "common/base/lsn.h"
#include "common/io/net.h"

namespace helium::pageserver {

class BrokerUpdates {
 public:
  struct Update {
    HostPort safekeeper;
    Lsn commit_lsn, remote_consistent_lsn;
  };
  using BySafekeeper = std::map<uint64_t, Update>;

  explicit BrokerUpdates(size_t timelines_max = 50'000) : timelines_max_(timelines_max) {}

  // Returns false if the limit allows no further timeline.
  bool save(const TenantTimelineId& id, uint64_t safekeeper_id, const Update& update);
  BySafekeeper of(const TenantTimelineId& id) const;
  void forget(const TenantTimelineId& id) { updates_.erase(id); }
  // Returns all timelines if many new ones have come since the last time, and otherwise none. The caller then forgets
  // those that it no longer needs, which costs a constant time for each new timeline.
  std::vector<TenantTimelineId> take_timelines_to_review();

 private:
  const size_t timelines_max_;
  size_t new_timelines_ = 0;
  std::map<TenantTimelineId, BySafekeeper> updates_;
};

}  // namespace helium::pageserver
