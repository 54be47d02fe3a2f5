#include "broker/hub.h"

#include <vector>

#include "common/base/threads/mutex.h"

namespace helium::broker {

void Hub::publish(const TimelineProgress& progress) {
  const Key key{progress.id, progress.safekeeper_id};
  std::vector<std::shared_ptr<Wakeable>> to_wake;
  {
    const MutexLock lock(mutex_);
    store(key, progress);
    ++published_;
    for (auto& [id, subscriber] : subscribers_) {
      if (!subscriber.filters.contains(progress.id) && !subscriber.filters.contains({progress.id.tenant, {}})) continue;
      // The key is already queued, and next_update() will return its newest value.
      if (!subscriber.queued.insert(key).second) continue;
      if (subscriber.queue.empty()) {
        if (auto waker = subscriber.waker.lock()) to_wake.push_back(std::move(waker));
      }
      subscriber.queue.push_back(key);
    }
  }
  for (const auto& waker : to_wake) waker->wake();
}

void Hub::store(const Key& key, const TimelineProgress& progress) {
  if (const auto found = entries_.find(key); found != entries_.end()) {
    found->second.progress = progress;
    lru_.splice(lru_.end(), lru_, found->second.lru_position);
    return;
  }
  if (entries_.size() >= limits_.entries_max) {
    entries_.erase(lru_.front());  // next_update() skips queued keys that have no entry.
    lru_.pop_front();
  }
  entries_.emplace(key, Entry{progress, lru_.insert(lru_.end(), key)});
}

Result<Hub::SubscriberId> Hub::subscribe(std::weak_ptr<Wakeable> waker) {
  const MutexLock lock(mutex_);
  if (subscribers_.size() >= limits_.subscribers_max) {
    return fail(ErrorCode::kUnavailable, "the storage broker has too many subscribers");
  }
  subscribers_[++last_id_].waker = std::move(waker);
  return last_id_;
}

Status Hub::add_filter(SubscriberId id, const TenantTimelineId& filter) {
  const MutexLock lock(mutex_);
  Subscriber& subscriber = subscribers_.at(id);
  if (subscriber.filters.size() >= limits_.filters_max)
    return fail(ErrorCode::kUnavailable, "the subscriber has too many filters");
  subscriber.filters.insert(filter);
  for (auto entry = entries_.lower_bound({filter, 0}); entry != entries_.end(); ++entry) {
    const Key& key = entry->first;
    if (filter.timeline.is_valid() ? key.first != filter : key.first.tenant != filter.tenant) break;
    if (subscriber.queued.insert(key).second) subscriber.queue.push_back(key);
  }
  return {};
}

void Hub::remove_filter(SubscriberId id, const TenantTimelineId& filter) {
  const MutexLock lock(mutex_);
  subscribers_.at(id).filters.erase(filter);
}

void Hub::unsubscribe(SubscriberId id) {
  const MutexLock lock(mutex_);
  subscribers_.erase(id);
}

std::optional<TimelineProgress> Hub::next_update(SubscriberId id) {
  const MutexLock lock(mutex_);
  const auto found = subscribers_.find(id);
  if (found == subscribers_.end()) return std::nullopt;
  Subscriber& subscriber = found->second;
  while (!subscriber.queue.empty()) {
    const Key key = subscriber.queue.front();
    subscriber.queue.pop_front();
    subscriber.queued.erase(key);
    if (const auto entry = entries_.find(key); entry != entries_.end()) {
      ++delivered_;
      return entry->second.progress;
    }
  }
  return std::nullopt;
}

Hub::Counts Hub::counts() const {
  const MutexLock lock(mutex_);
  return {entries_.size(), subscribers_.size(), published_, delivered_};
}

}  // namespace helium::broker
