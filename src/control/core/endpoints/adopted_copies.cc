#include "control/core/endpoints/adopted_copies.h"

#include "common/state/error_codes.h"
#include "control/clients/branch_point.h"
#include "control/store/endpoint_records.h"
#include "control/store/history_timelines.h"
#include "control/core/branch_rules.h"
#include "control/core/catalog/catalog.h"
#include "control/core/computes/node_calls.h"
#include "control/core/endpoints/forced_stop.h"
#include "control/core/endpoints/registration.h"
#include "control/core/endpoints/wake.h"
#include "control/core/hidden_snapshots.h"
#include "control/core/operations/command_operations.h"
#include "control/core/operations/named_lock.h"
#include "control/core/quotas.h"

namespace helium::control {
namespace {

constexpr Timeout kAdoptionTimeout = std::chrono::seconds(60);
constexpr int64_t kAdoptedCopyLifetimeMs = 30'000;
// Stops the primary of a copy if nobody waits for it any longer.
constexpr int64_t kAdopterIdleSeconds = 60;

std::string adopted_copy_lock_name(const TimelineId& ancestor, const std::string& lsn) {
  return fmt::format("the adopted copy of {} at {}", to_string(ancestor), lsn);
}

// A history timeline and a merge snapshot have no catalog of their own.
Result<Catalog> catalog_of_state(const state::Cluster& cluster, const Endpoint& reader) {
  const state::TenantConfig* tenant = cluster.config.find_tenant(reader.tenant);
  const state::TimelineConfig* timeline = cluster.config.find_timeline({reader.tenant, reader.timeline});
  while (timeline != nullptr && timeline->ancestor_id && timeline->branch.id.starts_with(kMergeSnapshotPrefix))
    timeline = tenant->find_timeline(*timeline->ancestor_id);
  if (timeline == nullptr) return fail(kObjectNotFound, "branch not found");
  return load_catalog(cluster, state::current_timeline_of(*tenant, *timeline).id);
}

Result<TenantTimelineId> find_or_create_adopted_copy(state::Cluster& cluster, const Endpoint& reader,
                                                     const Catalog& catalog) {
  const std::string label = to_string(reader.lsn);
  HELIUM_TRY(cluster.refresh());
  if (const state::TenantConfig* tenant = std::as_const(cluster.config).find_tenant(reader.tenant)) {
    for (const state::TimelineConfig& each : tenant->timelines) {
      if (is_adopted_copy(each.branch) && each.ancestor_id == reader.timeline && each.branch.label == label &&
          !each.branch.deleted && !each.creation)
        return TenantTimelineId{reader.tenant, each.id};
    }
  }
  const BranchSpec spec{random_id<TimelineId>(), reader.timeline, {std::nullopt, reader.lsn, false}};
  const auto plan = [&](Operation& operation, state::Instant now) -> Status {
    state::TenantConfig* tenant = cluster.config.find_tenant(reader.tenant);
    if (tenant == nullptr) return fail(kObjectNotFound, "project not found");
    HELIUM_TRY(check_not_deleted(*tenant));
    if (!is_job_endpoint(reader)) HELIUM_TRY(check_point_limit(cluster, reader.tenant));  // Jobs have their own limit.
    HELIUM_TRY(plan_hidden_snapshot(*tenant, operation, spec, kAdoptedCopyPrefix, reader.branch_id, label));
    tenant->timelines.back().branch.created_at = now.at;
    // Readers with different rights share the copy, so it has neither secrets nor superusers.
    return inherit_catalog(cluster, *tenant, tenant->timelines.back(), catalog, std::nullopt,
                           TimelineUser::kRestrictedKey);
  };
  HELIUM_TRY(run_command_operation(cluster, {.tenant = reader.tenant}, plan));
  return TenantTimelineId{reader.tenant, spec.id};
}

// Runs the copy's primary unless that has been done, and returns the copy.
Result<state::TimelineConfig> finish_adoption(state::Cluster& cluster, const TenantTimelineId& id) {
  Endpoint primary{.name = "adoption-" + to_string(id.timeline).substr(0, 20),
                   .tenant = id.tenant,
                   .settings = {{"autovacuum", "off"},
                                {"archive_mode", "off"},
                                {"max_worker_processes", "0"},
                                {"shared_buffers", "16MB"}},
                   .has_fixed_ports = false};
  primary.api_settings.suspend_timeout_seconds = kAdopterIdleSeconds;
  {
    HELIUM_ASSIGN(const state::ClusterLock lock, cluster.take_lock());
    HELIUM_TRY(cluster.load(id.tenant));
    const state::TimelineConfig* copy = cluster.config.find_timeline(id);
    if (copy == nullptr) return fail(kObjectNotFound, "branch not found");
    if (!copy->awaits_catalog) return *copy;
    primary.set_branch(*copy);
    if (!find_endpoint(cluster, primary.name)) HELIUM_TRY(store_endpoint(cluster, primary, cluster.identity()));
  }
  HELIUM_TRY(wake_endpoint(cluster, primary.name));
  HELIUM_TRY(cluster.refresh());
  const state::TimelineConfig* copy = std::as_const(cluster.config).find_timeline(id);
  if (copy == nullptr) return fail(kObjectNotFound, "branch not found");
  if (copy->awaits_catalog) return fail(kTemporarilyUnavailable, "this state is not prepared yet", "Try again.");
  // The reader does not wait for this. If it fails, the primary is suspended, and removed with the copy.
  static constexpr TaskKind kAdopterRemovals{"adopter removals"};
  engine_for_commands().start_task(kAdopterRemovals, primary.name,
                                   [primary](state::Cluster& own) { (void)remove_endpoints(own, {primary}); });
  return *copy;
}

}  // namespace

Result<std::shared_ptr<void>> redirect_to_adopted_copy(state::Cluster& cluster, Endpoint& endpoint) {
  HELIUM_ASSIGN(const Catalog catalog, catalog_of_state(cluster, endpoint));
  if (!catalog.adoption.is_needed_at(endpoint.lsn.bytes())) return nullptr;
  const auto lock =
      std::make_shared<NamedLock>(adopted_copy_lock_name(endpoint.timeline, to_string(endpoint.lsn)), kAdoptionTimeout);
  if (!*lock)
    return fail(kTemporarilyUnavailable, "timed out waiting for this state to be prepared", "Try again later.");
  HELIUM_ASSIGN(const TenantTimelineId id, find_or_create_adopted_copy(cluster, endpoint, catalog));
  HELIUM_ASSIGN(const state::TimelineConfig copy, finish_adoption(cluster, id));
  HELIUM_ASSIGN(const clients::LeasedPoint point, clients::lease_point_in_time(cluster.config, id.tenant, copy, {}));
  endpoint.set_branch(copy);
  endpoint.lsn = point.renewal_lsn;
  return lock;
}

void remove_unused_adopted_copies(Engine& engine, state::Cluster& cluster, TenantId tenant_id) {
  const state::TenantConfig* tenant = std::as_const(cluster.config).find_tenant(tenant_id);
  if (tenant == nullptr) return;
  std::map<TimelineId, std::string> lock_names;
  for (const state::TimelineConfig& each : tenant->timelines) {
    if (is_adopted_copy(each.branch) && !each.branch.deleted &&
        std::abs(state::unix_millis() - each.branch.created_at) > kAdoptedCopyLifetimeMs)
      lock_names[each.id] = adopted_copy_lock_name(each.ancestor_id.value_or(TimelineId()), each.branch.label);
  }
  const auto is_in_use = [&](const Endpoint& each) { return !each.is_primary() || find_compute(cluster, each); };
  for (const auto& entry : lock_names) {
    const TenantTimelineId id{tenant_id, entry.first};
    const NamedLock lock(entry.second, Timeout(0));
    if (!lock || !cluster.refresh()) continue;
    const Result<std::vector<Endpoint>> endpoints = endpoints_on(cluster, id);
    // A copy whose endpoints cannot be read counts as in use.
    if (!endpoints || std::ranges::any_of(*endpoints, is_in_use)) continue;
    (void)engine.submit(cluster, {.tenant = tenant_id}, [&](Operation& operation, state::Instant now) -> Status {
      state::TimelineConfig* copy = cluster.config.find_timeline(id);
      if (copy == nullptr) return fail(kObjectNotFound, "branch not found");
      copy->branch.is_purging = true;
      return plan_deletion(*cluster.config.find_tenant(tenant_id), operation, *copy, now);
    });
  }
}

}  // namespace helium::control
