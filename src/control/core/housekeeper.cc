#include "control/core/housekeeper.h"

#include <algorithm>
#include <thread>

#include "common/base/log.h"
#include "common/state/log_limiter.h"
#include "control/clients/placement/choice.h"
#include "control/clients/storage_api.h"
#include "control/clients/timelines.h"
#include "control/core/api_keys.h"
#include "control/core/branch_rules.h"
#include "control/core/catalog/catalog.h"
#include "control/core/computes/assignments.h"
#include "control/core/endpoints/endpoint_keys.h"
#include "control/core/endpoints/endpoint_start.h"
#include "control/core/endpoints/points_in_time.h"
#include "control/core/endpoints/routes.h"
#include "control/core/operations/effects.h"
#include "control/core/operations/stale_deletion.h"
#include "control/core/quotas.h"
#include "control/core/units/unit_meter.h"
#include "control/core/events/events.h"
#include "control/features/backup/restore_record.h"
#include "control/store/branch_records.h"
#include "control/store/endpoint_records.h"

namespace helium::control {
namespace {

constexpr uint64_t kTicksPerUsageRecord = 5, kTicksPerCleanUp = 60;
// The search for old operations and usage records reads all of them.
constexpr uint64_t kTicksPerRecordExpiry = 3600;
constexpr size_t kRouteChecksPerTick = 100;  // The number of projects. The check holds the cluster lock.
constexpr state::UnixMillis kOperationRetentionMs = 7 * 86'400'000;
// No further expiry or purge is submitted for a project that has this many unfinished operations. This leaves capacity
// for the project's API requests.
constexpr size_t kExpiryTasksPerTick = 20;
constexpr auto kPromotionRetryInterval = std::chrono::minutes(10);

bool has_deleted_objects(const state::TenantConfig& tenant) {
  return tenant.project.deleted ||
         std::ranges::any_of(tenant.timelines, [](const auto& each) { return bool(each.branch.deleted); });
}

// Returns false if nothing of the tenant can become due. The check is cheap, and is false for most tenants.
bool may_have_expiry_tasks(const state::TenantConfig& tenant) {
  return tenant.project.deleted || std::ranges::any_of(tenant.timelines, [](const state::TimelineConfig& each) {
           return each.branch.deleted || each.branch.is_purging || each.branch.is_history() ||
                  each.branch.expires_at != 0;
         });
}

std::map<TenantId, std::vector<Endpoint>> by_project(const std::vector<Endpoint>& endpoints) {
  std::map<TenantId, std::vector<Endpoint>> groups;
  for (const Endpoint& endpoint : endpoints) groups[endpoint.tenant].push_back(endpoint);
  return groups;
}

// Logs the failure of a background job, which the next tick repeats.
void log_job_failure(const Status& status) {
  static LogLimiter failures(1);
  if (!status && failures.admit(status.error().message))
    log::warn("housekeeping failed and will be retried", {{"error", status.error()}});
}

// Deletes purged timelines at the safekeepers, but only if all of them respond or are recorded as down. The others
// receive the deletions when they are started.
Status finish_purges(state::Cluster& cluster) {
  const std::set<uint64_t> down = clients::load_avoided_daemons(cluster).down_safekeepers;
  for (const uint64_t id : cluster.config.active_safekeepers()) {
    if (!down.contains(id) && !clients::get_json_from_safekeeper(cluster.config, id, "/v1/status")) return {};
  }
  return clients::finish_deletions(cluster);
}

// Saves the catalogs, so that a crash loses at most a minute of role changes made in SQL.
void save_catalogs(state::Cluster& cluster, const std::vector<Endpoint>& running) {
  for (const Endpoint& endpoint : running) {
    if (endpoint.is_primary() && endpoint.api_settings.effective_suspend_timeout_seconds() > 0)
      (void)sync_catalog(cluster, endpoint);
    else
      (void)save_observed_catalog(cluster, endpoint);
  }
}

// An endpoint that was taking over a branch may have died, along with the command that started it, after a safekeeper
// voted for it. That safekeeper now rejects the WAL of the primary that is still running, so this function restarts
// that primary to make it hold a new election.
Status restart_superseded_primaries(state::Cluster& cluster, const std::vector<Endpoint>& running) {
  for (const Endpoint& primary : running) {
    HELIUM_ASSIGN(const std::vector<Endpoint> endpoints, endpoints_on(cluster, {primary.tenant, primary.timeline}));
    for (const Endpoint& other : endpoints)
      if (primary.conflicts_with(other) && is_superseded(cluster, primary)) restart_previous_primary(cluster, other);
  }
  return {};
}

// Makes a restored branch independent of its deleted backup. Like `helium timeline promote`, it does the slow work
// first, while the project still accepts changes.
Status promote_restored_branch(Engine& engine, state::Cluster& cluster, const TenantTimelineId& id) {
  HELIUM_TRY(clients::promote_at_pageserver(cluster.config, id));
  const auto plan = [&](Operation& operation, state::Instant) -> Status {
    const state::TimelineConfig* timeline = cluster.config.find_timeline(id);
    if (timeline == nullptr) return fail(kObjectNotFound, "the branch to promote no longer exists");
    plan_promotion(operation, *timeline);
    return {};
  };
  // Wait for a moment at which no other operation of the project is open.
  for (int attempt = 0;; ++attempt) {
    const Result<Operation> submitted = engine.submit(cluster, {.tenant = id.tenant}, plan);
    if (submitted) return {};
    if (submitted.error().code != kObjectLocked || attempt == 60) return fail(submitted.error());
    std::this_thread::sleep_for(std::chrono::seconds(1));
  }
}

}  // namespace

Housekeeper::Housekeeper(Engine& engine, OnUsage on_usage)
    : engine_(engine),
      on_usage_(std::move(on_usage)),
      with_deleted_objects_(has_deleted_objects),
      with_expiry_tasks_(may_have_expiry_tasks) {}

Status Housekeeper::tick() {
  const auto time = std::chrono::steady_clock::now();
  const auto elapsed = std::chrono::duration_cast<Timeout>(time - std::exchange(last_tick_, time));
  HELIUM_ASSIGN(const std::shared_ptr<state::Cluster> cluster, engine_.borrow_cluster());
  // One damaged assignment must not stop the expiries and the repair of routes.
  Result<std::vector<Endpoint>> found = running_endpoints(*cluster);
  log_job_failure(without_value(found));
  const std::vector<Endpoint> running = std::move(found).value_or(std::vector<Endpoint>());
  for (const Endpoint& endpoint : running) {
    const double seconds = std::chrono::duration<double>(elapsed).count();
    unstored_usage_[endpoint.tenant][endpoint.branch_id] += {seconds, seconds * unit_meter().charged_units(endpoint)};
    on_usage_(endpoint, seconds);
  }
  // Count the control plane's running time only while a deleted branch or project exists, because it is used only to
  // decide when to purge one.
  if (!with_deleted_objects_.matches(*cluster).empty()) unstored_time_ += elapsed;
  HELIUM_ASSIGN(const state::Instant now, read_clocks(*cluster));
  log_job_failure(expire_branches_of_revoked_keys(*cluster));
  submit_due_tasks(*cluster, now);
  if (++ticks_ % kTicksPerUsageRecord == 0) HELIUM_TRY(record_usage(*cluster, running));
  HELIUM_ASSIGN(const std::vector<Endpoint> points, point_in_time_endpoints(*cluster));
  for (const auto& [tenant, group] : by_project(points)) {
    engine_.start_task({"housekeeping"}, "points " + to_string(tenant),
                       [group](state::Cluster& own) { log_job_failure(remove_suspended_points(own, group)); });
  }
  if (ticks_ % kTicksPerCleanUp == 0) HELIUM_TRY(clean_up(*cluster, running));
  return check_some_routes(*cluster);
}

Status Housekeeper::check_some_routes(state::Cluster& cluster) {
  if (unchecked_routes_.empty()) return {};
  HELIUM_ASSIGN(const state::ClusterLock lock, cluster.take_lock());
  HELIUM_TRY(cluster.load(TenantId()));
  for (size_t i = 0; i < kRouteChecksPerTick && !unchecked_routes_.empty(); ++i) {
    if (!publish_project_routes(cluster, unchecked_routes_.back())) routes_revision_ = 0;  // clean_up() begins again.
    unchecked_routes_.pop_back();
  }
  return {};
}

void Housekeeper::submit_due_tasks(state::Cluster& cluster, state::Instant now) {
  const int64_t recovery_ms = int64_t{1000} * cluster.config.control.recovery_seconds;
  std::map<TenantId, std::vector<ExpiryTask>> due;
  // A restored state may lack the last recoveries and changed expiries. Only a permanent deletion is certain.
  const bool is_paused = backup::is_expiry_paused(cluster);
  for (const TenantId& id : with_expiry_tasks_.matches(cluster)) {
    const state::TenantConfig& tenant = *std::as_const(cluster.config).find_tenant(id);
    if (!is_paused) start_due_promotions(tenant, now, recovery_ms);
    due[tenant.id] = due_expiry_tasks(tenant, now, recovery_ms);
    std::erase_if(due[tenant.id], [&](const ExpiryTask& each) {
      const state::TimelineConfig* timeline = tenant.find_timeline(each.timeline);
      if (is_paused && !(timeline != nullptr ? timeline->branch.is_purging : tenant.project.is_purging)) return true;
      if (!each.is_purge) return state::has_outdated_expiry(cluster.dir(), tenant.find_timeline(each.timeline)->branch);
      const Result<bool> was_used = was_used_after_deletion(cluster, tenant, each.timeline);
      log_job_failure(without_value(was_used));
      return was_used.value_or(true);  // A purge cannot be undone, so it waits until the endpoints can be read.
    });
  }
  for (const auto& [id, tasks] : due) {
    if (tasks.empty()) continue;
    size_t open_count = open_operations(cluster, id).value_or(std::vector<Operation>()).size();
    for (const ExpiryTask& task : tasks) {
      if (open_count >= kExpiryTasksPerTick) break;
      // Submit the expiry or purge as an operation. If that fails, it is still due at the next tick and is retried.
      open_count +=
          engine_
              .submit(cluster, {.tenant = id},
                      [&](Operation& operation, state::Instant) -> Status {
                        state::TenantConfig* tenant = cluster.config.find_tenant(operation.tenant);
                        if (!tenant || std::ranges::count(due_expiry_tasks(*tenant, now, recovery_ms), task) == 0)
                          return fail(kObjectLocked, "the expiry or purge is no longer due");
                        if (!task.is_purge)
                          HELIUM_TRY(save_endpoints_for_recovery(cluster, {tenant->id, task.timeline}));
                        return plan_expiry_task(*tenant, operation, task, now);
                      })
              .has_value();
    }
  }
}

void Housekeeper::start_due_promotions(const state::TenantConfig& tenant, state::Instant now, int64_t recovery_ms) {
  std::erase_if(last_promotion_attempts_,
                [&](const auto& each) { return last_tick_ - each.second > kPromotionRetryInterval; });
  for (const TimelineId& timeline : due_promotions(tenant, now, recovery_ms)) {
    if (!last_promotion_attempts_.emplace(timeline, last_tick_).second) continue;
    engine_.start_task({"housekeeping"}, "promote " + to_string(timeline),
                       [this, id = TenantTimelineId{tenant.id, timeline}](state::Cluster& own) {
                         log_job_failure(promote_restored_branch(engine_, own, id));
                       });
  }
}

Status Housekeeper::record_usage(state::Cluster& cluster, const std::vector<Endpoint>& running) {
  HELIUM_TRY(add_usage(cluster, unstored_usage_, state::unix_millis()));
  unstored_usage_.clear();
  if (unstored_time_.count() > 0) HELIUM_TRY(advance_running_time(cluster, std::exchange(unstored_time_, {})));
  for (const auto& [id, group] : by_project(running)) {
    if (const state::TenantConfig* tenant = cluster.config.find_tenant(id); tenant != nullptr && has_quota(*tenant))
      engine_.start_task({"quotas"}, to_string(id), [this, group](state::Cluster& own) { enforce_quotas(own, group); });
  }
  if (!cluster.config.deletions.empty())
    engine_.start_task({"housekeeping"}, "purges", [](state::Cluster& own) { log_job_failure(finish_purges(own)); });
  return {};
}

// Suspends those of one project's running endpoints that exceed a quota. Runs on a background thread.
void Housekeeper::enforce_quotas(state::Cluster& cluster, const std::vector<Endpoint>& running) {
  const std::vector<Operation> open =
      open_operations(cluster, running.front().tenant).value_or(std::vector<Operation>());
  for (const Endpoint& endpoint : running) {
    const auto suspends_it = [&](const Operation& each) {
      return is_quota_suspension(each) && each.endpoint_id == endpoint.id();
    };
    if (std::ranges::any_of(open, suspends_it)) continue;
    const Status quota_status = check_quota(cluster, endpoint);
    if (quota_status || quota_status.error().code != kNotAllowed) continue;
    log::info("suspending an endpoint that exceeds a quota",
              {{"endpoint", endpoint.name}, {"why", quota_status.error()}});
    (void)engine_.submit(cluster, quota_suspension(endpoint), [&](Operation&, state::Instant) {
      stage_event(cluster, endpoint.tenant, "quota.exceeded",
                  {{"branch_id", endpoint.branch_id},
                   {"endpoint_id", endpoint.id()},
                   {"message", quota_status.error().message}});
      return Status();
    });
  }
}

Status Housekeeper::clean_up(state::Cluster& cluster, const std::vector<Endpoint>& running) {
  for (const auto& [tenant, group] : by_project(running)) {
    engine_.start_task({"housekeeping"}, "clean up " + to_string(tenant), [group](state::Cluster& own) {
      save_catalogs(own, group);
      log_job_failure(restart_superseded_primaries(own, group));
    });
  }
  if (ticks_ % kTicksPerRecordExpiry == kTicksPerCleanUp) {
    HELIUM_TRY(cluster.state().remove_below(kOperationKind, "ended_at", state::unix_millis() - kOperationRetentionMs));
    HELIUM_TRY(delete_old_usage(cluster, state::unix_millis()));
  }
  HELIUM_ASSIGN(const state::ClusterLock lock, cluster.take_lock());
  HELIUM_TRY(cluster.load(TenantId()));
  if (take_failed_route_reads() || routes_revision_ == 0) {
    routes_revision_ = cluster.state().loaded_revision();
    unchecked_routes_.clear();
    for (const state::TenantConfig& tenant : cluster.config.tenants) unchecked_routes_.push_back(tenant.id);
  }
  // Fix routes that are stale because a command was killed after its commit or the disk was full.
  HELIUM_TRY(publish_changed_routes(cluster, routes_revision_));
  if (unchecked_routes_.empty()) save_routes_revision(cluster, routes_revision_);
  return {};
}

}  // namespace helium::control
