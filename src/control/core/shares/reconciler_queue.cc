#include "control/core/shares/reconciler_queue.h"

#include "common/base/log.h"

namespace helium::control {

void ReconcilerQueue::add(std::string name, std::chrono::milliseconds interval, std::function<Status()> run) {
  const MutexLock lock(mutex_);
  reconcilers_.push_back({std::move(name), interval, std::move(run)});
}

void ReconcilerQueue::start_due() {
  std::vector<Reconciler*> due;
  {
    const MutexLock lock(mutex_);
    const Time now = clock_();
    for (Reconciler& each : reconcilers_) {
      if (each.started || (each.ended && now + kTick / 2 < *each.ended + each.interval)) continue;
      each.started = now;
      due.push_back(&each);
    }
  }
  for (Reconciler* each : due) execute_([this, each] { run(*each); });
}

// Only this thread writes Reconciler::error, so it may read that without the lock.
void ReconcilerQueue::run(Reconciler& reconciler) {
  std::string error;
  try {
    if (const Status done = reconciler.run(); !done) error = done.error().full_text();
  } catch (const std::exception& exception) {
    error = exception.what();
    if (error != reconciler.error) log::error("a reconciler has thrown", {{"name", reconciler.name}, {"error", error}});
  }
  // This is no warning, because most of them fail together when storage or the disk does.
  if (!error.empty() && error != reconciler.error)
    log::info("a reconciler failed and will be retried", {{"name", reconciler.name}, {"error", error}});
  const MutexLock lock(mutex_);
  reconciler.started.reset();
  reconciler.ended = clock_();
  reconciler.error = std::move(error);
}

std::vector<ReconcilerStatus> ReconcilerQueue::statuses() const {
  const MutexLock lock(mutex_);
  const auto age = [now = clock_()](Time time) -> int64_t { return (now - time) / std::chrono::seconds(1); };
  std::vector<ReconcilerStatus> list;
  for (const Reconciler& each : reconcilers_)
    list.push_back({each.name, each.ended.transform(age), each.started.transform(age), each.error});
  return list;
}

}  // namespace helium::control
