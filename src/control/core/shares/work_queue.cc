#include "control/core/shares/work_queue.h"

#include "common/base/log.h"

namespace helium::control {

constexpr TaskKind kReconcilerRuns{"reconcilers"};

void WorkQueue::submit(const TaskKind& kind, const std::string& owner, Task task, Duration delay) {
  const MutexLock lock(mutex_);
  if (delay <= Duration(0)) return enqueue(kind, owner, std::move(task));
  delayed_.emplace(host_.now() + delay, std::tuple(kind, owner, std::move(task)));
}

void WorkQueue::submit_if_idle(const TaskKind& kind, const std::string& owner, Task task) {
  const MutexLock lock(mutex_);
  if (!lanes_[kind.name].shares.contains(owner)) enqueue(kind, owner, std::move(task));
}

void WorkQueue::enqueue(const TaskKind& kind, const std::string& owner, Task task) {
  lanes_[kind.name].shares[owner].waiting.push_back([this, kind, owner, task = std::move(task)] {
    task();
    const MutexLock lock(mutex_);
    --lanes_[kind.name].running;
    --lanes_[kind.name].shares[owner].admitted;
    advance(kind, owner);
  });
  advance(kind, owner);
}

// Starts what the limits allow, after one task of the owner has arrived or ended.
void WorkQueue::advance(const TaskKind& kind, const std::string& owner) {
  Lane& lane = lanes_[kind.name];
  Share& share = lane.shares[owner];
  for (; !share.waiting.empty() && share.admitted < kind.running_per_owner; share.waiting.pop_front()) {
    ++share.admitted;
    lane.waiting.push_back(std::move(share.waiting.front()));
  }
  if (share.admitted == 0) lane.shares.erase(owner);
  for (; !lane.waiting.empty() && lane.running < kind.running_max; lane.waiting.pop_front()) {
    ++lane.running;
    host_.execute(std::move(lane.waiting.front()));
  }
}

void WorkQueue::add_reconciler(std::string name, Duration interval, std::function<Status()> work) {
  const MutexLock lock(mutex_);
  Reconciler& added = reconcilers_.emplace_back(Reconciler{std::move(name), interval, std::move(work)});
  enqueue(kReconcilerRuns, added.name, [this, &added] { run(added); });
}

void WorkQueue::start_due() {
  const MutexLock lock(mutex_);
  for (const Time limit = host_.now() + kTick / 2; !delayed_.empty() && delayed_.begin()->first <= limit;) {
    auto [kind, owner, task] = std::move(delayed_.extract(delayed_.begin()).mapped());
    enqueue(kind, owner, std::move(task));
  }
}

// Only this thread writes Reconciler::error, so it may read that without the lock.
void WorkQueue::run(Reconciler& reconciler) {
  {
    const MutexLock lock(mutex_);
    reconciler.started = host_.now();
  }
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
  submit(kReconcilerRuns, reconciler.name, [this, &reconciler] { run(reconciler); }, reconciler.interval);
  const MutexLock lock(mutex_);
  reconciler.started.reset();
  reconciler.ended = host_.now();
  reconciler.error = std::move(error);
}

std::vector<ReconcilerStatus> WorkQueue::statuses() const {
  const MutexLock lock(mutex_);
  const auto age = [now = host_.now()](Time time) -> int64_t { return (now - time) / std::chrono::seconds(1); };
  std::vector<ReconcilerStatus> list;
  for (const Reconciler& each : reconcilers_)
    list.push_back({each.name, each.ended.transform(age), each.started.transform(age), each.error});
  return list;
}

}  // namespace helium::control
