#include "safekeeper/timeline/timeline_listeners.h"

namespace helium::safekeeper {

uint64_t TimelineListeners::add(std::function<void()> on_change) {
  const MutexLock lock(mutex_);
  listeners_.emplace(next_id_, std::move(on_change));
  return next_id_++;
}

void TimelineListeners::remove(uint64_t listener_id) {
  const MutexLock lock(mutex_);
  listeners_.erase(listener_id);
  readers_.erase(listener_id);
}

void TimelineListeners::set_reader_status(uint64_t listener_id, ReaderStatus status) {
  const MutexLock lock(mutex_);
  readers_[listener_id] = std::move(status);
}

std::vector<ReaderStatus> TimelineListeners::readers() const {
  const MutexLock lock(mutex_);
  std::vector<ReaderStatus> statuses;
  for (const auto& [listener_id, status] : readers_) statuses.push_back(status);
  return statuses;
}

void TimelineListeners::notify_all() {
  notify_progress();
  const MutexLock lock(mutex_);
  for (const auto& [listener_id, on_change] : listeners_) on_change();
}

void TimelineListeners::notify_progress() const {
  if (hooks_.on_progress) hooks_.on_progress();
}

void TimelineListeners::request_housekeeping() const {
  if (hooks_.on_housekeeping_needed) hooks_.on_housekeeping_needed();
}

}  // namespace helium::safekeeper
