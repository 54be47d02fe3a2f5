#include "control/features/merges/hidden_timelines.h"

#include <thread>

#include "control/clients/storage_api.h"
#include "control/core/branch_rules.h"
#include "control/core/endpoints/inherited_settings.h"
#include "control/core/endpoints/library_settings.h"
#include "control/core/endpoints/registration.h"
#include "control/core/hidden_snapshots.h"
#include "control/core/storage_errors.h"
#include "control/features/merges/merge_program.h"
#include "control/features/merges/merge_store.h"

namespace helium::merges {
namespace {

constexpr Timeout kBranchBusyTimeout = std::chrono::seconds(60), kBranchPollInterval{100};
// Stops the compute of a rehearsal if helium_control has died and does not come back.
constexpr int64_t kRehearsalIdleSeconds = 60;

// Submits the operation that creates a timeline, and waits for it. It retries while other operations lock the ancestor.
Status create_hidden_timeline(jobs::Job& job, state::Cluster& cluster,
                              const std::function<Status(state::TenantConfig&, control::Operation&)>& plan) {
  const auto checked_plan = [&](control::Operation& operation, state::Instant) -> Status {
    HELIUM_ASSIGN(state::TenantConfig * tenant, find_project(cluster, job.tenant()));
    return plan(*tenant, operation);
  };
  const auto deadline = std::chrono::steady_clock::now() + kBranchBusyTimeout;
  Result<control::Operation> operation;
  while (true) {
    HELIUM_TRY(job.check_not_canceled());
    operation = job.engine().submit(cluster, {.tenant = job.tenant()}, checked_plan);
    if (operation || !is_retryable(operation.error()) || std::chrono::steady_clock::now() > deadline) break;
    std::this_thread::sleep_for(kBranchPollInterval);
  }
  while (operation && operation->is_open()) {
    HELIUM_TRY(job.check_not_canceled());
    operation = job.engine().await(cluster, *operation, kBranchPollInterval);
  }
  HELIUM_TRY(operation);
  if (operation->has_failed) return fail(operation->error);
  return cluster.refresh();
}

state::Endpoint rehearsal_endpoint(const state::ClusterConfig& config, const state::Endpoint& primary,
                                   const state::TimelineConfig& branch) {
  state::Endpoint endpoint{.name = "rehearsal-" + to_string(branch.id).substr(0, 20), .tenant = primary.tenant};
  endpoint.set_branch(branch);
  endpoint.has_fixed_ports = false;
  endpoint.api_settings.suspend_timeout_seconds = kRehearsalIdleSeconds;
  endpoint.temp_limit_bytes = primary.temp_limit_bytes;
  endpoint.settings = {{"helium.outgoing_connections", "off"},
                       {"max_logical_replication_workers", "0"},
                       {"cron.max_running_jobs", "0"},
                       {"cron.launch_active_jobs", "off"},
                       {"archive_mode", "off"},
                       // A script must not read the target's statement texts, which may contain its passwords.
                       {"pg_stat_statements.save", "off"},
                       {"autovacuum", "off"}};
  // The scripts may need the target's libraries and limits. A setting that is listed above stays as it is. A script can
  // read all settings, so those of applications, commands and connection strings are left out.
  const auto of_libraries =
      control::select_library_settings(control::effective_pg_settings(config, primary.tenant, primary.settings));
  for (const auto& [name, value] : primary.settings) {
    const bool is_of_application = name.contains('.') && !name.starts_with("helium.") && !of_libraries.contains(name);
    if (!is_of_application && !name.ends_with("_command") && !name.ends_with("conninfo"))
      endpoint.settings.emplace(name, value);
  }
  return endpoint;
}

Result<clients::BranchPoint> end_of_timeline(const state::Cluster& cluster, const TenantTimelineId& id) {
  const state::TimelineConfig* timeline = cluster.config.find_timeline(id);
  if (timeline == nullptr) return fail(kObjectNotFound, "branch not found");
  Result<clients::BranchPoint> end = clients::choose_branch_point(cluster.config, id.tenant, *timeline, {});
  return end ? end : fail(control::branch_point_error(cluster.config, id.tenant, end.error()));
}

Result<std::set<TimelineId>> needed_snapshots(const state::Cluster& cluster, const state::TenantConfig& tenant) {
  HELIUM_ASSIGN(std::vector<MergeRecord> records, load_merge_records(cluster, tenant.id));
  std::set<TimelineId> needed = plan_retention(tenant, std::move(records)).snapshots;
  HELIUM_ASSIGN(const std::vector<ListedRequest> open, list_requests(cluster, tenant.id, /*only_open=*/true));
  for (const ListedRequest& each : open) {
    if (each.request.plan) needed.insert({each.request.plan->snapshot, each.request.plan->copy.state.timeline});
  }
  return needed;
}

}  // namespace

Result<jobs::State> create_merge_snapshot(jobs::Job& job, const MergeRequest& request, const jobs::State& source) {
  HELIUM_ASSIGN(const std::shared_ptr<state::Cluster> cluster, job.engine().borrow_cluster());
  const control::BranchSpec spec{random_id<TimelineId>(), source.timeline, {std::nullopt, source.lsn, false}};
  HELIUM_TRY(create_hidden_timeline(job, *cluster, [&](state::TenantConfig& tenant, control::Operation& operation) {
    return control::plan_hidden_snapshot(tenant, operation, spec, control::kMergeSnapshotPrefix,
                                         request.source_branch_id, request.id);
  }));
  const state::TimelineConfig* snapshot = cluster->config.find_timeline({job.tenant(), spec.id});
  if (snapshot == nullptr) return fail(kObjectNotFound, "branch not found");
  return jobs::State{job.tenant(), spec.id, snapshot->start_lsn};
}

Result<jobs::State> create_snapshot_of_copy(jobs::Job& job, const MergeRequest& request, const state::Endpoint& copy) {
  HELIUM_ASSIGN(const std::shared_ptr<state::Cluster> cluster, job.engine().borrow_cluster());
  HELIUM_ASSIGN(const clients::BranchPoint end, end_of_timeline(*cluster, {job.tenant(), copy.timeline}));
  // The end comes from the safekeepers, and a snapshot can start only where the pageserver has ingested the WAL.
  const state::TimelineConfig& timeline = *cluster->config.find_timeline({job.tenant(), copy.timeline});
  HELIUM_TRY(clients::wait_until_current(cluster->config, job.tenant(), timeline));
  return create_merge_snapshot(job, request, {job.tenant(), end.ancestor_id, end.lsn});
}

Result<state::Endpoint> create_rehearsal_branch(jobs::Job& job, const MergeRequest& request,
                                                const state::Endpoint& primary,
                                                const std::optional<jobs::State>& base) {
  HELIUM_ASSIGN(const std::shared_ptr<state::Cluster> cluster, job.engine().borrow_cluster());
  const TenantTimelineId target_id{primary.tenant, primary.timeline};
  HELIUM_ASSIGN(const control::Catalog catalog, control::observe_catalog(*cluster, target_id));
  HELIUM_ASSIGN(const clients::BranchPoint start, (base ? clients::BranchPoint{base->timeline, base->lsn, false, {}}
                                                        : end_of_timeline(*cluster, target_id)));

  const control::BranchSpec spec{random_id<TimelineId>(), start.ancestor_id, {std::nullopt, start.lsn, start.exact}};
  HELIUM_TRY(
      create_hidden_timeline(job, *cluster, [&](state::TenantConfig& tenant, control::Operation& operation) -> Status {
        HELIUM_TRY(control::plan_hidden_snapshot(tenant, operation, spec, state::kRehearsalPrefix,
                                                 request.target_branch_id, request.id));
        // The copy gets new passwords, because a script can read their verifiers. A copy of the base keeps what the
        // author's SQL has created, and later jobs read it, so it also loses its superusers.
        return control::inherit_catalog(
            *cluster, tenant, tenant.timelines.back(), catalog, std::nullopt,
            base ? control::TimelineUser::kRestrictedKey : control::TimelineUser::kRehearsal);
      }));

  HELIUM_ASSIGN(const state::ClusterLock lock, cluster->take_lock());
  HELIUM_TRY(cluster->load(job.tenant()));
  const state::TimelineConfig* branch = cluster->config.find_timeline({job.tenant(), spec.id});
  if (branch == nullptr || branch->branch.is_purging) return fail(kObjectNotFound, "branch not found");
  const state::Endpoint endpoint = rehearsal_endpoint(cluster->config, primary, *branch);
  HELIUM_TRY(control::store_endpoint(*cluster, endpoint, cluster->identity()));
  return endpoint;
}

Status remove_unneeded_timelines(control::Engine& engine, state::Cluster& cluster, TenantId id,
                                 const std::function<bool(const std::string&)>& has_job) {
  HELIUM_TRY(cluster.refresh());
  HELIUM_ASSIGN(const state::TenantConfig* tenant, find_project(cluster, id));
  HELIUM_ASSIGN(std::vector<MergeRecord> records, load_merge_records(cluster, id));
  HELIUM_TRY(remove_merge_records(cluster, id, plan_retention(*tenant, std::move(records)).obsolete_records));
  HELIUM_ASSIGN(tenant, find_project(cluster, id));  // The removal has reloaded the cluster.

  const auto is_candidate = [&](const state::TimelineConfig& each) {
    return control::is_hidden_snapshot(each.branch) && !control::is_adopted_copy(each.branch) &&
           !each.branch.is_purging && !has_job(each.branch.label);
  };
  HELIUM_ASSIGN(const std::set<TimelineId> needed, needed_snapshots(cluster, *tenant));
  std::vector<TimelineId> unneeded;
  for (const state::TimelineConfig& each : tenant->timelines) {
    if (is_candidate(each) && !needed.contains(each.id)) unneeded.push_back(each.id);
  }
  for (const TimelineId& timeline_id : unneeded) {
    // The plan decides again under the cluster lock. After a refusal, the next call tries again.
    (void)engine.submit(cluster, {.tenant = id}, [&](control::Operation& operation, state::Instant now) -> Status {
      HELIUM_ASSIGN(state::TenantConfig * current, find_project(cluster, id));
      state::TimelineConfig* timeline = current->find_timeline(timeline_id);
      HELIUM_ASSIGN(const std::set<TimelineId> still_needed, needed_snapshots(cluster, *current));
      if (timeline == nullptr || !is_candidate(*timeline) || still_needed.contains(timeline_id))
        return fail(kObjectLocked, "the hidden snapshot is in use or was deleted");
      timeline->branch.is_purging = true;
      return control::plan_deletion(*current, operation, *timeline, now);
    });
  }
  return {};
}

}  // namespace helium::merges
