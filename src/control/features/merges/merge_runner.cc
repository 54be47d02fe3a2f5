#include "control/features/merges/merge_runner.h"

#include <algorithm>
#include <map>

#include "common/base/log.h"
#include "common/base/threads/backoff.h"
#include "common/base/threads/mutex.h"
#include "control/core/hidden_snapshots.h"
#include "control/core/public_error.h"
#include "control/features/merges/application.h"
#include "control/features/merges/hidden_timelines.h"
#include "control/features/merges/merge_store.h"
#include "control/features/merges/preparation.h"

namespace helium::merges {
namespace {

using RunnerClock = std::chrono::steady_clock;

constexpr const char* kMergeJobKind = "merge";
constexpr Backoff kJobRetryBackoff{Timeout(500), Timeout(30'000)};
constexpr Timeout kAwaitPollInterval{200};

// The job of one request, or its wait for the next attempt.
struct Attempt {
  std::string job_id{};  // Empty while no job is running.
  int64_t run = 0;
  bool is_verification = false;
  uint64_t failures = 0;
  std::string last_error{};
  RunnerClock::time_point not_before{};
};

struct Runner {
  Mutex mutex;
  CondVar job_ended;
  std::map<std::string, Attempt> attempts GUARDED_BY(mutex);  // By the id of the request.
};
Runner& runner = *new Runner;  // Never destroyed, because the threads of jobs are not joined.

bool has_running_job(const std::string& id) {
  const MutexLock lock(runner.mutex);
  return runner.attempts.contains(id) && !runner.attempts.at(id).job_id.empty();
}

uint64_t count_failures(const std::string& id) {
  const MutexLock lock(runner.mutex);
  return runner.attempts[id].failures;
}

// Returns the text for the tenant, and logs the error if that text does not explain it.
std::string report_job_error(const MergeRequest& request, const Error& error) {
  if (!control::is_public(error) && error.code != ErrorCode::kCanceled)
    log::warn("a merge request failed", {{"request", request.id}, {"project", request.tenant}, {"error", error}});
  return control::public_text(error, request.id);
}

// Returns an error if the request still needs the same work.
Status work_and_record(jobs::Job& job, const MergeRequest& request) {
  const Result<json> done = jobs::run_catching(job, [&](jobs::Job&) -> Result<json> {
    HELIUM_TRY(request.status == RequestStatus::kPreparing ? prepare_request(job, request)
               : request.may_have_committed                ? verify_request(job, request, count_failures(request.id))
                                                           : apply_request(job, request));
    return json();
  });
  if (done) return {};
  if (request.may_have_committed) return fail(done.error());
  const std::string error = report_job_error(request, done.error());
  HELIUM_ASSIGN(const std::shared_ptr<state::Cluster> cluster, job.engine().borrow_cluster());
  const Result<MergeRequest> recorded = change_request(*cluster, request.tenant, request.id, [&](MergeRequest& stored) {
    return record_failure(stored, request.run, error, done.error().code == kObjectConflict);
  });
  return recorded || recorded.error().code == ErrorCode::kCanceled ? Status() : fail(recorded.error());
}

void end_attempt(const MergeRequest& request, const Status& outcome) {
  const MutexLock lock(runner.mutex);
  if (outcome) {
    runner.attempts.erase(request.id);
  } else {
    Attempt& attempt = runner.attempts[request.id];
    attempt.job_id.clear();
    attempt.not_before = RunnerClock::now() + kJobRetryBackoff.at(attempt.failures++);
    attempt.last_error = attempt.failures == 1 ? report_job_error(request, outcome.error())
                                               : control::public_text(outcome.error(), request.id);
  }
  runner.job_ended.notify_all();
}

Result<json> run_attempt(jobs::Job& job, const MergeRequest& request) {
  control::Engine& engine = job.engine();
  const Status outcome = work_and_record(job, request);
  end_attempt(request, outcome);
  if (const auto cluster = engine.borrow_cluster())
    (void)remove_unneeded_timelines(engine, **cluster, request.tenant, has_running_job);
  job.after_end([&engine, tenant = request.tenant, id = request.id, job_id = job.id(), has_report = bool(outcome)] {
    if (!has_report) jobs::delete_job(tenant, job_id);  // Retries must not displace the project's diffs.
    advance_request(engine, tenant, id);
  });
  return json::object();
}

// Returns true if the caller must start the job `job_id` for the request.
bool claim_attempt(const MergeRequest& request, const std::string& job_id) REQUIRES(runner.mutex) {
  std::map<std::string, Attempt>& attempts = runner.attempts;
  Attempt& attempt = attempts[request.id];
  if (!attempt.job_id.empty()) {
    if (attempt.run != request.run || (request.wants_cancel && !attempt.is_verification))
      jobs::cancel_job(request.tenant, attempt.job_id);
    return false;
  }
  if (!request.needs_job()) {
    attempts.erase(request.id);
    return false;
  }
  if (attempt.run != request.run) attempt = {.run = request.run};
  if (RunnerClock::now() < attempt.not_before) return false;
  attempt.job_id = job_id;
  attempt.is_verification = request.may_have_committed;
  return true;
}

Status close_if_branch_is_gone(control::Engine& engine, state::Cluster& cluster, const MergeRequest& request) {
  HELIUM_TRY(cluster.refresh());  // The branches must be at least as new as the request.
  const state::TenantConfig* tenant = cluster.config.find_tenant(request.tenant);
  if (tenant == nullptr || request.status == RequestStatus::kMerging ||
      (!is_branch_gone(*tenant, request.source_branch_id) && !is_branch_gone(*tenant, request.target_branch_id)))
    return {};
  HELIUM_TRY(change_request(cluster, request.tenant, request.id, [](MergeRequest& stored) {
    stored.error = "one of its branches was permanently deleted";
    return request_close(stored);
  }));
  advance_request(engine, request.tenant, request.id);
  return {};
}

}  // namespace

void advance_request(control::Engine& engine, const TenantId& tenant, const std::string& id) {
  const auto cluster = engine.borrow_cluster();
  if (!cluster) return;
  const std::string job_id = fmt::format("{}-{}", kMergeJobKind, hex(random_id_bytes()).substr(0, 20));
  Result<MergeRequest> request;
  {
    // The request is read under the mutex, so that it shows everything that the previous job has stored.
    const MutexLock lock(runner.mutex);
    request = load_request(**cluster, tenant, id);
    if (!request || !claim_attempt(*request, job_id)) return;
  }
  const Result<jobs::JobRecord> started =
      jobs::start_job(engine, {.tenant = tenant, .kind = kMergeJobKind, .id = job_id},
                      [request = *request](jobs::Job& job) { return run_attempt(job, request); });
  if (started) return;
  const MutexLock lock(runner.mutex);
  Attempt& attempt = runner.attempts[id];
  attempt.job_id.clear();
  attempt.last_error = control::public_message(started.error());
  attempt.not_before = RunnerClock::now() + std::chrono::seconds(1);
}

Result<MergeRequest> await_request(const state::Cluster& cluster, const TenantId& tenant, const std::string& id,
                                   Timeout wait) {
  const RunnerClock::time_point deadline = RunnerClock::now() + wait;
  while (true) {
    HELIUM_ASSIGN(MergeRequest request, load_request(cluster, tenant, id));
    if (!request.needs_job() || RunnerClock::now() >= deadline) return request;
    MutexLock lock(runner.mutex);
    bool has_waited = false;
    runner.job_ended.wait_for(lock, kAwaitPollInterval, [&] { return std::exchange(has_waited, true); });
  }
}

jobs::Progress request_progress(const MergeRequest& request) {
  Attempt attempt;
  if (const MutexLock lock(runner.mutex); runner.attempts.contains(request.id))
    attempt = runner.attempts.at(request.id);
  const Result<jobs::JobRecord> job = jobs::find_job(request.tenant, attempt.job_id);
  if (job && !job->progress.phase.empty()) return job->progress;
  return {"wait", attempt.last_error.empty() ? "starting" : "waiting, because " + attempt.last_error};
}

void start_waiting_jobs(control::Engine& engine) {
  const auto cluster = engine.borrow_cluster();
  if (!cluster) return;
  // start_job() waits for a free slot, so a project that has none gets only one try.
  std::set<TenantId> full;
  for (const auto& [tenant, id] : requests_with_label(**cluster, kNeedsJobLabel)) {
    if (full.contains(tenant)) continue;
    const RunnerClock::time_point begin = RunnerClock::now();
    advance_request(engine, tenant, id);
    if (RunnerClock::now() - begin > kAwaitPollInterval && !has_running_job(id)) full.insert(tenant);
  }
}

bool has_hidden_snapshots(const state::TenantConfig& tenant) {
  return std::ranges::any_of(tenant.timelines, control::is_hidden_snapshot, &state::TimelineConfig::branch);
}

void clean_up_merge_requests(control::Engine& engine, state::TenantFilter& tenants) {
  const auto borrowed = engine.borrow_cluster();
  if (!borrowed) return;
  state::Cluster& cluster = **borrowed;
  // The next call repeats whatever fails here.
  for (const auto& [tenant, id] : requests_with_label(cluster, kOpenLabel)) {
    const Result<MergeRequest> request = load_request(cluster, tenant, id);
    if (!request) continue;
    if (request->plan) jobs::keep_job(tenant, request->plan->diff_id);
    jobs::keep_job(tenant, request->report_job_id);
    (void)close_if_branch_is_gone(engine, cluster, *request);
  }
  if (!cluster.refresh()) return;  // A failed change may have left tenants modified.
  for (const TenantId& tenant : tenants.matches(cluster))
    (void)remove_unneeded_timelines(engine, cluster, tenant, has_running_job);
}

}  // namespace helium::merges
