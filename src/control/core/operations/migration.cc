#include "control/core/operations/migration.h"

#include <map>
#include <optional>

#include "common/base/output.h"
#include "common/state/endpoint.h"
#include "common/state/notice.h"
#include "common/state/work_lock.h"
#include "control/clients/assignment.h"
#include "control/clients/branch_point.h"
#include "control/clients/storage_api.h"
#include "control/clients/store_ownership.h"
#include "control/clients/timelines.h"
#include "control/core/endpoints/registration.h"
#include "control/core/operations/operation_store.h"
#include "control/store/endpoint_records.h"

namespace helium::control {
namespace {

using TimelineEnds = std::map<TimelineId, Lsn>;

// Returns the readable LSN of each timeline that is not broken at this pageserver.
Result<TimelineEnds> timeline_ends(const state::ClusterConfig& config, uint64_t pageserver, const TenantId& tenant) {
  // This check has a short timeout, so that a pageserver that hangs does not block the migration for long.
  HELIUM_TRY(clients::check_pageserver(config, pageserver));
  HELIUM_ASSIGN(const nlohmann::json list,
                clients::call_pageserver(config, pageserver, "GET", clients::tenant_path(tenant) + "/timeline"));
  TimelineEnds ends;
  for (const nlohmann::json& item : list) {
    const Result<Lsn> end = clients::lsn_field(item, "readable_lsn");
    if (!end) continue;
    HELIUM_ASSIGN(const TimelineId id, parse_timeline_id(item.value("timeline_id", "")));
    ends[id] = *end;
  }
  return ends;
}

// Makes the tenant's current pageserver (the source) upload the tenant's layers to the object store (step 1 in
// migration.h). Returns true if the source responds, even if the upload fails. The target pageserver rebuilds from WAL
// whatever was not uploaded.
bool upload_at_source(const state::ClusterConfig& config, const state::TenantConfig& tenant) {
  if (!clients::check_pageserver(config, tenant.pageserver)) {
    print_progress("pageserver {} does not respond; continuing from the object store and the safekeepers' WAL ...",
                   tenant.pageserver);
    return false;
  }
  const state::WaitNotice notice(fmt::format("pageserver {} to upload its layers", tenant.pageserver));
  const auto uploaded = clients::call_pageserver(config, "PUT", clients::tenant_path(tenant.id) + "/upload");
  if (!uploaded && !tenant.moving_to && uploaded.error().code != ErrorCode::kNotFound)
    print_progress("pageserver {} could not upload all layers ({}); the remaining data is rebuilt from WAL ...",
                   tenant.pageserver, uploaded.error().description());
  return true;
}

// Returns kExists if the pageserver's disk has the only copy of some of the tenant's data.
Result<nlohmann::json> check_fully_uploaded(const state::ClusterConfig& config, uint64_t pageserver,
                                            const TenantId& tenant) {
  return clients::call_pageserver(config, pageserver, "GET", clients::tenant_path(tenant) + "/upload");
}

// Fails if the tenant's current pageserver has the only copy of some of its data. Once another pageserver has taken
// ownership of the tenant, the current one could no longer upload that data.
Status check_may_leave(const state::ClusterConfig& config, const state::TenantConfig& tenant) {
  const auto stored = check_fully_uploaded(config, tenant.pageserver, tenant.id);
  if (stored || stored.error().code != ErrorCode::kExists) return {};
  return fail(Error(stored.error())
                  .context(fmt::format("could not move tenant {} away from pageserver {}", to_string(tenant.id),
                                       tenant.pageserver)));
}

Status notify_computes(state::Cluster& cluster, const TenantId& tenant,
                       Timeout lock_timeout = state::kWorkLockTimeout) {
  Status first_error;
  for (const Endpoint& endpoint : endpoints_on(cluster, {tenant, {}})) {
    // Wait for a launch that has registered the previous addresses, so that its agent exists and is notified.
    const Result<state::WorkLock> lock = state::lock_timeline(cluster, endpoint.timeline, lock_timeout);
    // Read the addresses under the lock, so that they cannot replace those of a failover that has happened since.
    HELIUM_TRY(cluster.refresh());
    keep_first_error(first_error, lock ? send_pageserver_addresses(cluster, endpoint) : fail(lock.error()));
  }
  return first_error;
}

bool is_being_created(const state::TenantConfig& tenant) {
  return std::ranges::all_of(tenant.timelines,
                             [](const state::TimelineConfig& timeline) { return timeline.creation.has_value(); });
}

// Applies `change` unless a failover has replaced the move to `target`.
Status update_moving_tenant(state::Cluster& cluster, const TenantId& id, uint64_t target,
                            const std::function<void(state::TenantConfig&)>& change) {
  return cluster.update(id, [&](state::ClusterConfig& config) -> Status {
    HELIUM_ASSIGN(state::TenantConfig * tenant, clients::find_tenant(config, to_string(id)));
    if (tenant->moving_to.value_or(tenant->pageserver) != target)
      return fail(ErrorCode::kExists, fmt::format("tenant {} has been moved to another pageserver", to_string(id)));
    if (tenant->moving_to) change(*tenant);
    return {};
  });
}

Status end_move(state::Cluster& cluster, const TenantId& id, uint64_t target) {
  return update_moving_tenant(cluster, id, target, [&](state::TenantConfig& moved) {
    if (moved.pageserver == target) moved.moving_to.reset();
  });
}

// Records the migration, notifies the computes and attaches the tenant at the target pageserver (steps 2 and 3 in
// migration.h). If the source pageserver is down (`source_serves` is false), a failure to notify a compute does not
// stop the attach, and the computes are directed to the target right away instead of after it has caught up.
Status begin_move_and_attach(state::Cluster& cluster, const TenantId& id, uint64_t target, bool source_serves,
                             const std::stop_token& stop) {
  HELIUM_TRY(cluster.update(id, [&](state::ClusterConfig& config) -> Status {
    if (stop.stop_requested()) return fail(ErrorCode::kClosed, "the move was canceled");
    HELIUM_TRY(config.find_pageserver(target));
    HELIUM_ASSIGN(state::TenantConfig * moved, clients::find_tenant(config, to_string(id)));
    moved->begin_move(target);
    return {};
  }));
  const state::TenantConfig* tenant = cluster.config.find_tenant(id);
  const bool is_new = is_being_created(*tenant);
  if (tenant->pageserver != target) {
    // Launches that wait for a dead source must not delay the attach. They are notified after it.
    const Timeout lock_timeout = source_serves ? state::kWorkLockTimeout : Timeout(0);
    if (Status notified = notify_computes(cluster, id, lock_timeout); !notified && source_serves) return notified;
  }
  {
    const state::WaitNotice notice(fmt::format("pageserver {} to attach the tenant", target));
    const Status attached = clients::attach_tenant(cluster, id, target);
    if (!attached && !(attached.error().code == ErrorCode::kNotFound && is_new)) return attached;
  }
  HELIUM_TRY(update_moving_tenant(cluster, id, target, &state::TenantConfig::finish_move));
  return source_serves ? Status() : notify_computes(cluster, id);
}

// Calls begin_move_and_attach() under the locks of a planned migration.
Status attach_at_target(state::Cluster& cluster, const TenantId& id, uint64_t target, bool source_serves,
                        const std::stop_token& stop) {
  HELIUM_ASSIGN(const state::WorkLock placement, state::lock_placement(cluster, id));
  // Let creations and deletions at the source finish first. If the source is down, they cannot, and are retried later.
  std::optional<state::WorkLock> timeline_list;
  if (source_serves) {
    HELIUM_ASSIGN(state::WorkLock lock, state::lock_timeline_list(cluster, id, state::WorkLock::Mode::kExclusive));
    timeline_list.emplace(std::move(lock));
  }
  return begin_move_and_attach(cluster, id, target, source_serves, stop);
}

// Waits until the target pageserver has ingested as much WAL as the pageservers that the tenant is leaving (step 4 in
// migration.h). Fails if the target lacks a branch or cannot read it, while one of those pageservers may have the only
// good copy of that branch.
Status catch_up_with_sources(const state::ClusterConfig& config, const state::TenantConfig& tenant) {
  if (is_being_created(tenant)) return {};
  TimelineEnds source_ends;
  bool all_responded = true;
  for (const uint64_t source : tenant.left_at) {
    const Result<TimelineEnds> ends = timeline_ends(config, source, tenant.id);
    all_responded &= ends || ends.error().code == ErrorCode::kNotFound;
    for (const auto& [id, end] : ends.value_or(TimelineEnds())) source_ends[id] = std::max(source_ends[id], end);
  }
  HELIUM_ASSIGN(TimelineEnds target_ends, timeline_ends(config, tenant.pageserver, tenant.id));
  for (const state::TimelineConfig& timeline : tenant.timelines) {
    if (timeline.creation ||
        (target_ends.contains(timeline.id) && target_ends[timeline.id] >= source_ends[timeline.id]))
      continue;
    if (all_responded && !source_ends.contains(timeline.id)) {
      print_progress("branch '{}' is broken, and was already broken before the migration", timeline.branch_name);
      continue;
    }
    const TenantTimelineId id{tenant.id, timeline.id};
    nlohmann::json request{{"upto_lsn", to_string(source_ends[timeline.id])}, {"safekeepers", nlohmann::json::array()}};
    for (const HostPort& safekeeper : clients::wal_addresses(config, timeline))
      request["safekeepers"].push_back(to_string(safekeeper));
    HELIUM_TRY(clients::call_pageserver(config, "POST", clients::timeline_path(id) + "/catch_up", request));
    HELIUM_TRY(clients::wait_for_ingest_with_progress(config, id, timeline.branch_name, source_ends[timeline.id]));
  }
  return {};
}

// Reloads the tenant, and returns it without the timelines that an operation is deleting from the pageserver.
Result<state::TenantConfig> load_without_deleted_timelines(state::Cluster& cluster, const TenantId& id) {
  HELIUM_ASSIGN(const std::vector<Operation> open, open_operations(cluster, id));
  HELIUM_TRY(cluster.refresh());
  HELIUM_ASSIGN(const state::TenantConfig* stored, clients::find_tenant(cluster.config, to_string(id)));
  state::TenantConfig tenant = *stored;
  for (const Operation& operation : open) {
    const Step& step = operation.steps.at(operation.next_step);
    if (step.kind == StepKind::kPurge)
      tenant.timelines.erase_if([&](const state::TimelineConfig& each) { return each.id == step.timeline; });
  }
  return tenant;
}

// Calls catch_up_with_sources(), and retries after a failure if branches were deleted in the meantime.
Status catch_up_remaining_branches(state::Cluster& cluster, const TenantId& id) {
  while (true) {
    HELIUM_ASSIGN(const state::TenantConfig before, load_without_deleted_timelines(cluster, id));
    Status status = catch_up_with_sources(cluster.config, before);
    if (status) return status;
    HELIUM_ASSIGN(const state::TenantConfig current, load_without_deleted_timelines(cluster, id));
    const auto still_exists = [&](const state::TimelineConfig& timeline) {
      return current.find_timeline(timeline.id) != nullptr;
    };
    if (std::ranges::all_of(before.timelines, still_exists)) return status;
  }
}

// Makes the computes use only the target (step 5 in migration.h).
Status switch_to_target(state::Cluster& cluster, const TenantId& id, uint64_t target) {
  HELIUM_ASSIGN(const state::WorkLock placement, state::lock_placement(cluster, id));
  HELIUM_TRY(cluster.refresh());
  HELIUM_ASSIGN(const state::TenantConfig* tenant, clients::find_tenant(cluster.config, to_string(id)));
  if (tenant->pageserver != target || tenant->moving_to.value_or(target) != target)
    return fail(ErrorCode::kExists,
                fmt::format("another command has moved tenant {} to a different pageserver", to_string(id)));
  HELIUM_TRY(notify_computes(cluster, id));
  return end_move(cluster, id, target);
}

}  // namespace

Status migrate_tenant(state::Cluster& cluster, TenantId id, uint64_t target, std::stop_token stop) {
  if (!cluster.object_store())
    return fail(ErrorCode::kInvalid, "cannot migrate a tenant, because this cluster has no object store");
  // The attach takes the tenant from any owner, so a copy of the cluster would take it from the original.
  HELIUM_TRY(clients::check_store_is_not_foreign(cluster));
  HELIUM_TRY(clients::check_pageserver(cluster.config, target));
  HELIUM_ASSIGN(const state::TenantConfig* before, clients::find_tenant(cluster.config, to_string(id)));
  const bool source_serves = before->pageserver == target || upload_at_source(cluster.config, *before);
  if (source_serves && before->pageserver != target) HELIUM_TRY(check_may_leave(cluster.config, *before));
  Status status = attach_at_target(cluster, id, target, source_serves, stop);
  if (status) status = catch_up_remaining_branches(cluster, id);
  if (status) status = switch_to_target(cluster, id, target);
  // The placement controller cleans up separately, so that its migrations do not wait for pageservers that are down.
  if (status && !stop.stop_possible()) status = clean_up_moved_tenants(cluster);
  if (status) print_line("tenant {} is on pageserver {}", to_string(id), target);
  const state::TenantConfig* after = cluster.config.find_tenant(id);
  if (status || after == nullptr || after->moving_to != target) return status;
  Error error = std::move(status).error();
  error.hint +=
      fmt::format("{}The migration is unfinished. Run 'helium tenant migrate {} --to {}' to continue it, or pass "
                  "another --to to replace it.",
                  error.hint.empty() ? "" : " ", to_string(id), target);
  return fail(std::move(error));
}

Status fail_over_tenant(state::Cluster& cluster, TenantId id, uint64_t target, std::stop_token stop) {
  HELIUM_ASSIGN(const state::TenantConfig* tenant, clients::find_tenant(cluster.config, to_string(id)));
  if (tenant->pageserver == target && !tenant->moving_to) return {};
  HELIUM_TRY(clients::check_store_is_not_foreign(cluster));
  HELIUM_TRY(begin_move_and_attach(cluster, id, target, /*source_serves=*/false, stop));
  return end_move(cluster, id, target);
}

Status drop_tenant_at(state::Cluster& cluster, const TenantId& id, uint64_t pageserver) {
  HELIUM_ASSIGN(const state::WorkLock placement, state::lock_placement(cluster, id));
  HELIUM_TRY(cluster.refresh());
  const state::TenantConfig* found = cluster.config.find_tenant(id);
  if (found == nullptr || found->moving_to || !found->left_at.contains(pageserver)) return {};
  const state::TenantConfig tenant = *found;  // A copy, because an attach reloads the cluster.
  const auto drop = [&] {
    return clients::call_pageserver(cluster.config, pageserver, "POST", clients::tenant_path(tenant.id) + "/forget");
  };
  auto dropped = drop();
  // A pageserver refuses to drop a tenant (kExists) if it has data that is not uploaded, or if it owns the tenant in
  // the object store. If all data is uploaded, it must be the owner: it has executed an attach that had no assignment
  // number. No compute uses it, so attach the tenant at its configured pageserver again, which takes back the
  // ownership, and then retry the drop.
  if (!dropped && dropped.error().code == ErrorCode::kExists &&
      check_fully_uploaded(cluster.config, pageserver, tenant.id)) {
    print_progress(
        "pageserver {} attached tenant {} after that migration was canceled; attaching it to pageserver {} again ...",
        pageserver, to_string(tenant.id), tenant.pageserver);
    const Status attached = clients::attach_tenant(cluster, tenant.id, tenant.pageserver);
    dropped = attached ? drop() : fail(attached.error());
  }
  if (!dropped) {
    print_progress("pageserver {} keeps its files of tenant {} for now: {}", pageserver, to_string(tenant.id),
                   dropped.error().full_text());
    return {};
  }
  const state::TenantConfig* current = cluster.config.find_tenant(id);
  const uint64_t assignment = current != nullptr ? current->assignment : 0;
  return cluster.update(id, [&](state::ClusterConfig& config) -> Status {
    HELIUM_ASSIGN(state::TenantConfig * moved, clients::find_tenant(config, to_string(id)));
    // A failover may have taken the tenant there and away again in the meantime.
    if (moved->assignment == assignment) moved->left_at.erase(pageserver);
    return {};
  });
}

Status finish_migrations(state::Cluster& cluster) {
  Status first_error;
  // Iterate by index, because each migration reloads the tenants.
  for (size_t i = 0; i < cluster.config.tenants.size(); ++i) {
    const state::TenantConfig& tenant = cluster.config.tenants.at(i);
    if (!tenant.moving_to) continue;
    print_line("Finishing the interrupted migration of tenant {} ...", to_string(tenant.id));
    keep_first_error(first_error, migrate_tenant(cluster, tenant.id, *tenant.moving_to));
  }
  return first_error;
}

Status clean_up_moved_tenants(state::Cluster& cluster) {
  std::map<uint64_t, std::vector<TenantId>> tenants_by_pageserver;
  for (const state::TenantConfig& tenant : cluster.config.tenants) {
    if (tenant.moving_to) continue;
    for (const uint64_t pageserver : tenant.left_at) tenants_by_pageserver[pageserver].push_back(tenant.id);
  }
  for (const auto& [pageserver, tenants] : tenants_by_pageserver) {
    for (const TenantId& tenant : tenants) {
      if (!clients::check_pageserver(cluster.config, pageserver)) break;
      HELIUM_TRY(drop_tenant_at(cluster, tenant, pageserver));
    }
  }
  return {};
}

}  // namespace helium::control
