#include "control/core/operations/engine.h"

#include <set>
#include <thread>
#include <utility>

#include "common/base/log.h"
#include "control/core/endpoints/routes.h"
#include "control/core/endpoints/wake.h"
#include "control/core/operations/named_lock.h"
#include "control/core/operations/step_outcome.h"
#include "control/core/purged_branches.h"
#include "control/core/quotas.h"
#include "control/store/documents.h"

namespace helium::control {
namespace {

constexpr TaskKind kOperationRuns{"operations", 512, 16};
constexpr const char* kClockKind = "clock";
constexpr Timeout kAttemptPollInterval{20};

// Ends an operation whose record was removed together with its tenant. Only the tenant's deletion has then succeeded.
void conclude_without_tenant(Operation& operation) {
  operation.has_failed = operation.steps.back().kind != StepKind::kPurge;
  operation.next_step = operation.steps.size();
  operation.error =
      operation.has_failed ? Error{ErrorCode::kNotFound, "the operation's project no longer exists"} : Error();
}

// Returns the name of the share of worker threads in which the operation runs.
std::string worker_share(const Operation& operation) {
  return to_string(operation.tenant) + (is_quota_suspension(operation) ? " quota" : "");
}

}  // namespace

Result<state::Instant> read_clocks(const state::Cluster& cluster) {
  HELIUM_ASSIGN(const int64_t ran_ms, load_document<int64_t>(cluster, kClockKind, "ran_ms"));
  return state::Instant{state::unix_millis(), ran_ms};
}

Status advance_running_time(const state::Cluster& cluster, Timeout elapsed) {
  HELIUM_ASSIGN(const state::Instant now, read_clocks(cluster));
  return cluster.state().put({{kClockKind, "ran_ms", "", std::to_string(now.uptime_ms + elapsed.count())}});
}

Result<Operation> Engine::submit(state::Cluster& cluster, Operation operation, const Planner& plan) {
  if (operation.id.empty()) operation.id = uuid_from_seed(hex(random_id_bytes()));
  bool is_new = false;
  const auto accept = [&](state::ClusterConfig&) -> Status {
    if (auto existing = load_operation(cluster, operation.id);
        existing || existing.error().code != ErrorCode::kNotFound) {
      HELIUM_ASSIGN(operation, std::move(existing));
      return {};
    }
    HELIUM_ASSIGN(const state::Instant now, read_clocks(cluster));
    operation.created_at = operation.updated_at = now.at;
    const ObjectCounts before = count_objects(cluster.config, operation.tenant);
    HELIUM_TRY(plan(operation, now));
    cluster.will_change(operation.tenant);  // The plan may have chosen the tenant.
    HELIUM_ASSIGN(const std::vector<Operation> open, open_operations(cluster, operation.tenant));
    HELIUM_TRY(admit_operation(cluster, operation, before, open));
    stage_operation(cluster, operation);
    is_new = true;
    return {};
  };
  HELIUM_TRY(cluster.update(TenantId(operation.tenant), accept, [&](const Status& stored) {
    // Start a new operation if it was stored. Check control.db after an error, because the commit may have succeeded
    // anyway.
    if (!is_new || !(stored || load_operation(cluster, operation.id))) return;
    publish_operation(cluster, operation);
    if (!operation.is_command) schedule(operation);
  }));
  return operation;
}

Result<Operation> Engine::await(const state::Cluster& cluster, const Operation& operation, Timeout timeout) {
  if (!operation.is_open()) return operation;
  std::shared_ptr<Job> job;
  if (const MutexLock lock(mutex_); jobs_.contains(operation.id)) job = jobs_[operation.id];
  if (job) queue_.host().wait(job->ended, timeout);
  if (job && job->ended.wait_for(Timeout(0)) == std::future_status::ready) return job->result;
  return load_operation(cluster, operation.id);
}

Operation Engine::attempt(Operation operation) {
  while (true) {
    const Result<bool> has_run = run_steps(operation);
    if (!has_run) operation.error = has_run.error();
    if (!operation.is_open()) count_ended(operation);
    if (has_run.value_or(true)) return operation;
    std::this_thread::sleep_for(kAttemptPollInterval);
  }
}

Status Engine::resume(const state::Cluster& cluster) {
  HELIUM_ASSIGN(const std::vector<state::Document> markers, cluster.state().list_all(kOpenOperationKind));
  std::set<TenantId> tenants;
  for (const state::Document& marker : markers) tenants.insert(parse_tenant_id(marker.owner).value_or(TenantId()));
  for (const TenantId& tenant : tenants) {
    HELIUM_ASSIGN(const std::vector<Operation> open, open_operations(cluster, tenant));
    for (const Operation& operation : open) {
      if (NamedLock::is_held(submitter_lock_name(operation.id))) continue;
      if (schedule(operation))
        log::info("resuming an unfinished operation",
                  {{"operation", operation.id}, {"step", enum_name(operation.steps.at(operation.next_step).kind)}});
    }
  }
  return {};
}

bool Engine::schedule(const Operation& operation) {
  if (const MutexLock lock(mutex_); !jobs_.try_emplace(operation.id, std::make_shared<Job>()).second) return false;
  queue_.submit(kOperationRuns, worker_share(operation), [this, operation] { run(operation); });
  return true;
}

void Engine::add_reconciler(std::string name, Timeout interval, std::function<Status(state::Cluster&)> run) {
  queue_.add_reconciler(std::move(name), interval, [this, run = std::move(run)]() -> Status {
    HELIUM_ASSIGN(const std::shared_ptr<state::Cluster> cluster, borrow_cluster());
    return run(*cluster);
  });
}

void Engine::start_task(const TaskKind& kind, const std::string& owner, std::function<void(state::Cluster&)> task) {
  queue_.submit_if_idle(kind, owner, [this, task = std::move(task)] {
    if (const auto cluster = borrow_cluster()) task(**cluster);
  });
}

// Performs the next step and commits its outcome. `operation` is updated only if the commit succeeds.
Status Engine::run_step(state::Cluster& cluster, Operation& operation) {
  HELIUM_TRY(cluster.refresh());
  const size_t step = operation.next_step;
  StepHandler handler;
  for (const auto& [kind, each] : step_handlers_)
    if (operation.find_step(kind)) handler = each;
  StepResult result{operation, perform_step(cluster, operation, handler)};
  MutexLock lock(mutex_);
  unstored_.push_back(&result);
  commit_ended_.wait(lock, [&]() REQUIRES(mutex_) { return result.stored || !is_storing_; });
  const bool is_leader = !result.stored;
  is_storing_ |= is_leader;
  lock.unlock();
  if (is_leader) store_step_results(cluster);
  HELIUM_TRY(*result.stored);
  operation = std::move(result.operation);
  if (!operation.is_open() && handler.after_end) handler.after_end(cluster, operation);
  if (!result.outcome && result.outcome.error().code == kUncleanStop && operation.next_step > step) {
    log::info("an operation continues after an unclean stop",
              {{"operation", operation.id}, {"error", result.outcome.error()}});
    return {};
  }
  return result.outcome ? Status() : fail(result.outcome.error());
}

// Commits together the outcomes of all steps that have ended by the time the cluster lock is acquired.
void Engine::store_step_results(state::Cluster& cluster) {
  std::vector<StepResult*> batch;
  const auto take_batch = [&] {
    const MutexLock lock(mutex_);
    batch.swap(unstored_);
  };
  const auto conclude = [&](state::ClusterConfig& config) -> Status {
    take_batch();
    HELIUM_ASSIGN(const state::Instant now, read_clocks(cluster));
    for (StepResult* each : batch) {
      // Reload the operation, because an earlier commit that was reported as failed may have happened. Applying a step
      // twice would, for example, swap two branches back.
      Operation& next = each->operation;
      cluster.will_change(next.tenant);
      const auto step = next.next_step;
      next = load_operation(cluster, next.id).value_or(next);
      if (next.next_step != step || !next.is_open()) continue;
      const Step& ended = next.steps.at(step);
      const state::TimelineConfig* timeline = std::as_const(config).find_timeline({next.tenant, ended.timeline});
      const std::string purged_id = timeline != nullptr && ended.kind == StepKind::kPurge ? timeline->branch.id : "";
      apply_step_outcome(config, next, each->outcome, now);
      const state::TenantConfig* tenant = std::as_const(config).find_tenant(next.tenant);
      if (tenant != nullptr && !purged_id.empty())
        HELIUM_TRY(stage_removal_of_branch_documents(cluster, *tenant, purged_id));
    }
    for (const StepResult* each : batch) {
      if (config.find_tenant(each->operation.tenant)) stage_operation(cluster, each->operation);
    }
    return {};
  };
  const Status stored = cluster.update(TenantId(), conclude, [&](const Status& outcome) {
    for (const StepResult* each : batch) {
      if (outcome && !each->operation.is_open()) publish_operation(cluster, each->operation);
    }
  });
  // If cluster.update() failed before it called `conclude`, collect the waiting step results now, so that they get the
  // error.
  if (batch.empty()) take_batch();
  const MutexLock lock(mutex_);
  for (StepResult* each : batch) each->stored = stored;
  is_storing_ = false;
  commit_ended_.notify_all();
}

Result<bool> Engine::run_steps(Operation& operation) {
  if (!operation.is_open()) return true;
  HELIUM_ASSIGN(const std::shared_ptr<state::Cluster> cluster, borrow_cluster());
  const NamedLock lock("operation " + operation.id, Timeout(0));
  if (!lock) return false;
  // Another thread may have run steps since this one read the operation.
  if (Result<Operation> stored = load_operation(*cluster, operation.id)) {
    operation = std::move(*stored);
  } else if (stored.error().code == ErrorCode::kNotFound) {
    conclude_without_tenant(operation);
  } else {
    return fail(stored.error());
  }
  while (operation.is_open()) {
    if (const Status status = run_step(*cluster, operation); !status && operation.is_open())
      return fail(status.error());
  }
  return true;
}

void Engine::count_ended(const Operation& operation) {
  log::info(operation.has_failed ? "operation failed" : "operation finished", {{"operation", operation.id},
                                                                               {"action", operation.action},
                                                                               {"tenant", operation.tenant},
                                                                               {"branch", operation.branch_id},
                                                                               {"error", operation.error}});
  const MutexLock lock(mutex_);
  ++(operation.has_failed ? counts_.failed : counts_.finished);
}

void Engine::run(Operation operation) {
  const std::string previous_error = operation.error.full_text();
  const Result<bool> has_run = run_steps(operation);
  if (operation.is_open()) {
    if (!has_run) operation.error = has_run.error();
    if (!has_run && previous_error != operation.error.full_text())
      log::warn("operation will be retried", {{"operation", operation.id}, {"error", operation.error}});
    const MutexLock lock(mutex_);
    ++counts_.retries;
    queue_.submit(
        kOperationRuns, worker_share(operation), [this, operation] { run(operation); }, retry_backoff(operation));
    return;
  }
  count_ended(operation);
  const MutexLock lock(mutex_);
  const std::shared_ptr<Job> job = jobs_.extract(operation.id).mapped();
  job->result = operation;
  job->promise.set_value();
}

void Engine::start_in_background(const std::string& endpoint, const Operation& creation) {
  if (background_starts_++ >= std::thread::hardware_concurrency()) return void(--background_starts_);
  queue_.submit(kOperationRuns, endpoint, [this, endpoint, creation] {
    const auto cluster = borrow_cluster();
    const Status started = cluster ? wake_unless_stopped_since(**cluster, endpoint, creation) : fail(cluster.error());
    if (!started)
      log::info("could not start a new endpoint before its first connection",
                {{"endpoint", endpoint}, {"error", started.error()}});
    --background_starts_;
  });
}

Engine::Counts Engine::counts() {
  const MutexLock lock(mutex_);
  counts_.open = jobs_.size();
  return counts_;
}

}  // namespace helium::control
