#include "control/core/operations/engine.h"

#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "control/core/documents.h"
#include "control/core/operations/effects.h"
#include "control/core/endpoints/routes.h"

namespace helium::control {
namespace {

constexpr const char* kClockKind = "clock";
constexpr size_t kOpenOperationsMax = 100;  // Per project.
constexpr size_t kIdleClustersMax = 32;

}  // namespace

Result<Instant> read_clocks(const Cluster& cluster) {
  HELIUM_ASSIGN(const int64_t ran_ms, load_document<int64_t>(cluster, kClockKind, "ran_ms"));
  return Instant{unix_millis(), ran_ms};
}

Status advance_running_time(const Cluster& cluster, Timeout by) {
  HELIUM_ASSIGN(const Instant now, read_clocks(cluster));
  return cluster.state().put({{kClockKind, "ran_ms", "", std::to_string(now.ran_ms + by.count())}});
}

Result<std::shared_ptr<Cluster>> Engine::borrow_cluster() {
  std::unique_ptr<Cluster> cluster;
  if (const MutexLock lock(mutex_); !idle_clusters_.empty()) {
    cluster = std::move(idle_clusters_.back());
    idle_clusters_.pop_back();
  }
  if (!cluster) {
    HELIUM_ASSIGN(Cluster fresh, Cluster::at_default_place());
    cluster = std::make_unique<Cluster>(std::move(fresh));
  }
  HELIUM_TRY(cluster->refresh());
  return std::shared_ptr<Cluster>(cluster.release(), [this](Cluster* used) {
    std::unique_ptr<Cluster> back(used);
    if (const MutexLock lock(mutex_); idle_clusters_.size() < kIdleClustersMax) idle_clusters_.push_back(std::move(back));
  });
}

Result<Operation> Engine::submit(Cluster& cluster, Operation operation, const Order& order) {
  if (operation.id.empty()) operation.id = uuid_of(hex(random_id_bytes()));
  bool is_new = false;
  const auto place = [&](ClusterConfig&) -> Status {
    if (auto earlier = load_operation(cluster, operation.id); earlier || earlier.error().code != ErrorCode::kNotFound) {
      HELIUM_ASSIGN(operation, std::move(earlier));
      return {};
    }
    HELIUM_ASSIGN(const Instant now, read_clocks(cluster));
    operation.created_at = operation.updated_at = now.at;
    HELIUM_TRY(order(operation, now));
    HELIUM_ASSIGN(const std::vector<Operation> open, open_operations(cluster, operation.tenant));
    HELIUM_TRY(check_no_conflict(operation, open));
    if (open.size() >= kOpenOperationsMax)
      return fail(kLocked, fmt::format("the project has {} unfinished operations, which is the limit", open.size()),
                  "Try again when some of them have finished.");
    stage_operation(cluster, operation);
    is_new = true;
    return {};
  };
  HELIUM_TRY(cluster.update(place, [&](const Status& stored) {
    // An error may have come after the commit.
    if (!is_new || !(stored || load_operation(cluster, operation.id))) return;
    publish_operation(cluster, operation);
    begin(operation);
  }));
  return operation;
}

Result<Operation> Engine::await(const Cluster& cluster, const Operation& operation, Timeout patience) {
  if (!operation.is_open()) return operation;
  std::shared_future<Operation> ended;
  if (const MutexLock lock(mutex_); jobs_.contains(operation.id)) ended = jobs_[operation.id].ended;
  if (ended.valid() && ended.wait_for(patience) == std::future_status::ready) return ended.get();
  return load_operation(cluster, operation.id);
}

Status Engine::resume(const Cluster& cluster) {
  for (const TenantConfig& tenant : cluster.config.tenants) {
    HELIUM_ASSIGN(const std::vector<Operation> open, open_operations(cluster, tenant.id));
    for (const Operation& operation : open) {
      log::info("resuming an unfinished operation",
                {{"operation", operation.id}, {"step", step_name(operation.steps.at(operation.next_step).kind)}});
      begin(operation);
    }
  }
  return {};
}

void Engine::begin(const Operation& operation) {
  const MutexLock lock(mutex_);
  jobs_[operation.id];
  workers_.submit([this, operation] { run(operation); });
}

void Engine::retry_due() {
  const MutexLock lock(mutex_);
  while (!paused_.empty() && paused_.begin()->first <= std::chrono::steady_clock::now()) {
    ++counts_.retries;
    workers_.submit([this, operation = paused_.extract(paused_.begin()).mapped()] { run(operation); });
  }
}

// Performs the next step and commits its outcome. `operation` is updated only if the commit succeeds.
Status Engine::take_step(Operation& operation) {
  HELIUM_ASSIGN(const std::shared_ptr<Cluster> cluster, borrow_cluster());
  const size_t step = operation.next_step;
  Conclusion mine{operation, perform_step(*cluster, operation)};
  MutexLock lock(mutex_);
  unstored_.push_back(&mine);
  commit_ended_.wait(lock, [&]() REQUIRES(mutex_) { return mine.stored || !is_storing_; });
  const bool leads = !mine.stored;
  is_storing_ |= leads;
  lock.unlock();
  if (leads) store_conclusions(*cluster);
  HELIUM_TRY(*mine.stored);
  operation = std::move(mine.operation);
  if (!mine.outcome && mine.outcome.error().code == kUncleanStop && operation.next_step > step) {
    log::info("an operation continues after an unclean stop",
              {{"operation", operation.id}, {"error", mine.outcome.error()}});
    return {};
  }
  return mine.outcome ? Status() : fail(mine.outcome.error());
}

// Commits together the outcomes of all steps that have ended by the time the cluster lock is acquired.
void Engine::store_conclusions(Cluster& cluster) {
  std::vector<Conclusion*> batch;
  const auto take_batch = [&] {
    const MutexLock lock(mutex_);
    batch.swap(unstored_);
  };
  const auto conclude = [&](ClusterConfig& config) -> Status {
    take_batch();
    HELIUM_ASSIGN(const Instant now, read_clocks(cluster));
    for (Conclusion* each : batch) {
      // A commit that was reported as failed may have happened, and a swap must not happen twice.
      Operation& next = each->operation;
      const auto step = next.next_step;
      next = load_operation(cluster, next.id).value_or(next);
      if (next.next_step == step && next.is_open()) conclude_step(config, next, each->outcome, now);
    }
    for (const Conclusion* each : batch) {
      if (config.find_tenant(each->operation.tenant)) stage_operation(cluster, each->operation);
    }
    return {};
  };
  const Status stored = cluster.update(conclude, [&](const Status& outcome) {
    for (const Conclusion* each : batch) {
      if (outcome && !each->operation.is_open()) publish_operation(cluster, each->operation);
    }
  });
  if (batch.empty()) take_batch();  // The update failed before `conclude` ran.
  const MutexLock lock(mutex_);
  for (Conclusion* each : batch) each->stored = stored;
  is_storing_ = false;
  commit_ended_.notify_all();
}

void Engine::run(Operation operation) {
  while (operation.is_open()) {
    const std::string before = operation.error.full_text();
    const Status taken = take_step(operation);
    if (taken || !operation.is_open()) continue;
    operation.error = taken.error();
    if (before != operation.error.full_text())
      log::warn("operation will be retried", {{"operation", operation.id}, {"error", taken.error()}});
    const MutexLock lock(mutex_);
    paused_.emplace(std::chrono::steady_clock::now() + retry_pause(operation), operation);
    return;
  }
  log::info(operation.has_failed ? "operation failed" : "operation finished", {{"operation", operation.id},
                                                                               {"action", operation.action},
                                                                               {"tenant", operation.tenant},
                                                                               {"branch", operation.branch_id},
                                                                               {"error", operation.error}});
  const MutexLock lock(mutex_);
  ++(operation.has_failed ? counts_.failed : counts_.finished);
  jobs_.extract(operation.id).mapped().end.set_value(operation);
}

void Engine::start_soon(const std::string& endpoint) {
  if (early_starts_++ >= std::thread::hardware_concurrency()) return void(--early_starts_);
  workers_.submit([this, endpoint] {
    const auto cluster = borrow_cluster();
    const Status started = cluster ? wake_endpoint(**cluster, endpoint) : fail(cluster.error());
    if (!started) log::info("could not start a new endpoint before its first connection", {{"endpoint", endpoint}, {"error", started.error()}});
    --early_starts_;
  });
}

Engine::Counts Engine::counts() {
  const MutexLock lock(mutex_);
  counts_.open = jobs_.size();
  return counts_;
}

}  // namespace helium::control
