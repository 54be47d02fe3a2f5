// MaintenanceSet holds the timelines that the next round of periodic maintenance must visit. An idle timeline is not in
// it. The class is thread safe, and may be called while any other mutex is held.

#pragma once

#include <set>
#include <utility>

#include "common/base/shard_id.h"
#include "common/base/threads/mutex.h"

namespace helium::pageserver {

class MaintenanceSet {
 public:
  using Entry = std::pair<ShardId, TimelineId>;

  void add(const Entry& id) {
    const MutexLock lock(mutex_);
    ids_.insert(id);
  }
  // Returns all timelines and empties the set. The caller adds those again that need another visit.
  std::set<Entry> take() {
    const MutexLock lock(mutex_);
    return std::exchange(ids_, {});
  }

 private:
  Mutex mutex_;
  std::set<Entry> ids_ GUARDED_BY(mutex_);
};

}  // namespace helium::pageserver
