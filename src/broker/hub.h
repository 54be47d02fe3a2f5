// Hub is the broker's in-memory state. It holds the last value per (timeline, safekeeper) and tracks which subscribers
// have not received it yet.
//
// Each subscriber has a queue of keys, without duplicates, and next_update() looks up the current value of a key. A
// slow subscriber therefore receives only the newest value of each key, and memory is bounded by entries_max ×
// subscribers_max. When there are more than entries_max keys, the least recently updated one is evicted.
//
// The hub does no I/O and has no threads. It is thread safe, and it holds no lock while it calls wake().

#pragma once

#include <cstdint>
#include <deque>
#include <list>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <utility>

#include "common/base/result.h"
#include "common/base/threads/mutex.h"
#include "common/broker_client/client.h"

namespace helium::broker {

// The hub calls wake() when a subscriber's queue changes from empty to non-empty. wake() must return quickly.
class Wakeable {
 public:
  virtual ~Wakeable() = default;
  virtual void wake() = 0;
};

class Hub {
 public:
  struct Limits {
    size_t entries_max = 100'000;
    size_t subscribers_max = 1'000;
    size_t filters_max = 1'000'000;  // For each subscriber.
  };
  explicit Hub(Limits limits) : limits_(limits) {}

  // Stores the value, and queues its key for every subscriber whose filter matches.
  void publish(const TimelineProgress& progress);

  using SubscriberId = uint64_t;
  // Adds a subscriber that has no filter yet. Returns kUnavailable if there are too many subscribers.
  Result<SubscriberId> subscribe(std::weak_ptr<Wakeable> waker);
  // A filter matches a timeline, or all of a tenant if it has no timeline. All existing values that match are
  // immediately available from next_update(), without a call to wake(). Returns kUnavailable if the subscriber has too
  // many filters.
  Status add_filter(SubscriberId id, const TenantTimelineId& filter);
  void remove_filter(SubscriberId id, const TenantTimelineId& filter);
  void unsubscribe(SubscriberId id);
  // Returns the subscriber's next value, or nullopt if there is none. After nullopt, the hub calls the subscriber's
  // wake() as soon as a new value is available.
  std::optional<TimelineProgress> next_update(SubscriberId id);

  // Statistics of the hub. `entries` and `subscribers` are the current numbers of stored values and of subscribers.
  // `published` and `delivered` are the total numbers of values published and delivered since the hub was created.
  struct Counts {
    size_t entries = 0;
    size_t subscribers = 0;
    uint64_t published = 0;
    uint64_t delivered = 0;
  };
  Counts counts() const;

 private:
  using Key = std::pair<TenantTimelineId, uint64_t>;
  struct Entry {
    TimelineProgress progress;
    std::list<Key>::iterator lru_position;
  };
  struct Subscriber {
    std::set<TenantTimelineId> filters;
    std::weak_ptr<Wakeable> waker;
    std::deque<Key> queue;
    std::set<Key> queued;
  };
  void store(const Key& key, const TimelineProgress& progress) REQUIRES(mutex_);

  const Limits limits_;
  mutable Mutex mutex_;
  std::map<Key, Entry> entries_ GUARDED_BY(mutex_);
  std::list<Key> lru_ GUARDED_BY(mutex_);  // The least recently updated key comes first.
  std::map<SubscriberId, Subscriber> subscribers_ GUARDED_BY(mutex_);
  SubscriberId last_id_ GUARDED_BY(mutex_) = 0;
  uint64_t published_ GUARDED_BY(mutex_) = 0;
  uint64_t delivered_ GUARDED_BY(mutex_) = 0;
};

}  // namespace helium::broker
