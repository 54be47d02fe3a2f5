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

// A planned attach holds locks that other changes of the tenant need, so it must not wait long for a pageserver that
// hangs. A slow attach continues in the pageserver, and the next attempt finds it finished.
constexpr Timeout kPlannedAttachTimeout = std::chrono::minutes(2);

using TimelineEnds = std::map<TimelineId, Lsn>;

// Returns the readable LSN of each timeline that is not broken at this pageserver.
Result<TimelineEnds> timeline_ends(const state::ClusterConfig& config, uint64_t pageserver, const ShardId& shard) {
  // This check has a short timeout, so that a pageserver that hangs does not block the migration for long.
  HELIUM_TRY(clients::check_pageserver(config, pageserver));
  HELIUM_ASSIGN(const nlohmann::json list,
                clients::call_pageserver(config, pageserver, "GET", clients::tenant_path(shard) + "/timeline"));
  TimelineEnds ends;
  for (const nlohmann::json& item : list) {
    const Result<Lsn> end = clients::lsn_field(item, "readable_lsn");
    if (!end) continue;
    HELIUM_ASSIGN(const TimelineId id, parse_timeline_id(item.value("timeline_id", "")));
    ends[id] = *end;
  }
  return ends;
}

// Makes the shard's current pageserver (the source) upload the shard's layers to the object store (step 1 in
// migration.h). Returns true if the source responds, even if the upload fails. The target pageserver rebuilds from WAL
// whatever was not uploaded.
bool upload_at_source(const state::ClusterConfig& config, const ShardId& id, const state::ShardConfig& shard) {
  if (!clients::check_pageserver(config, shard.pageserver)) {
    print_progress("pageserver {} does not respond; continuing from the object store and the safekeepers' WAL ...",
                   shard.pageserver);
    return false;
  }
  const state::WaitNotice notice(fmt::format("pageserver {} to upload its layers", shard.pageserver));
  const auto uploaded = clients::call_pageserver(config, "PUT", clients::tenant_path(id) + "/upload");
  if (!uploaded && !shard.moving_to && uploaded.error().code != ErrorCode::kNotFound)
    print_progress("pageserver {} could not upload all layers ({}); the remaining data is rebuilt from WAL ...",
                   shard.pageserver, uploaded.error().description());
  return true;
}

// Returns kExists if the pageserver's disk has the only copy of some of the shard's data.
Result<nlohmann::json> check_fully_uploaded(const state::ClusterConfig& config, uint64_t pageserver,
                                            const ShardId& shard) {
  return clients::call_pageserver(config, pageserver, "GET", clients::tenant_path(shard) + "/upload");
}

// Fails if the shard's current pageserver has the only copy of some of its data. Once another pageserver has taken
// ownership of the shard, the current one could no longer upload that data.
Status check_may_leave(const state::ClusterConfig& config, const ShardId& id, const state::ShardConfig& shard) {
  const auto stored = check_fully_uploaded(config, shard.pageserver, id);
  if (stored || stored.error().code != ErrorCode::kExists) return {};
  return fail(
      Error(stored.error())
          .context(fmt::format("could not move {} away from pageserver {}", config.shard_name(id), shard.pageserver)));
}

bool is_being_created(const state::TenantConfig& tenant) {
  return std::ranges::all_of(tenant.timelines,
                             [](const state::TimelineConfig& timeline) { return timeline.creation.has_value(); });
}

Result<state::ShardConfig*> require_shard(state::ClusterConfig& config, const ShardId& id) {
  if (state::ShardConfig* shard = config.find_shard(id)) return shard;
  return fail(ErrorCode::kNotFound, config.shard_name(id) + " no longer exists");
}

// Applies `change` unless a failover has replaced the move to `target`.
Status update_moving_shard(state::Cluster& cluster, const ShardId& id, uint64_t target,
                           const std::function<void(state::ShardConfig&)>& change) {
  return cluster.update(id.tenant, [&](state::ClusterConfig& config) -> Status {
    HELIUM_ASSIGN(state::ShardConfig * shard, require_shard(config, id));
    if (shard->destination() != target)
      return fail(ErrorCode::kExists,
                  fmt::format("{} has been moved to another pageserver", cluster.config.shard_name(id)));
    if (shard->moving_to) change(*shard);
    return {};
  });
}

Status end_move(state::Cluster& cluster, const ShardId& id, uint64_t target) {
  return update_moving_shard(cluster, id, target, [&](state::ShardConfig& moved) {
    if (moved.pageserver == target) moved.moving_to.reset();
  });
}

// Records the migration, notifies the computes and attaches the shard at the target pageserver (steps 2 and 3 in
// migration.h). If the source pageserver is down (`source_serves` is false), a failure to notify a compute does not
// stop the attach, and the computes are directed to the target right away instead of after it has caught up.
Status begin_move_and_attach(state::Cluster& cluster, const ShardId& id, uint64_t target, bool source_serves,
                             const std::stop_token& stop) {
  HELIUM_TRY(cluster.update(id.tenant, [&](state::ClusterConfig& config) -> Status {
    if (stop.stop_requested()) return fail(ErrorCode::kClosed, "the move was canceled");
    HELIUM_TRY(config.find_pageserver(target));
    HELIUM_ASSIGN(state::ShardConfig * moved, require_shard(config, id));
    moved->begin_move(target);
    return {};
  }));
  const state::ShardConfig* shard = cluster.config.find_shard(id);
  const bool is_new = is_being_created(*cluster.config.find_tenant(id.tenant));
  if (shard->pageserver != target) {
    // Launches that wait for a dead source must not delay the attach. They are notified after it.
    const Timeout lock_timeout = source_serves ? state::kWorkLockTimeout : Timeout(0);
    if (Status notified = notify_computes(cluster, id.tenant, lock_timeout); !notified && source_serves)
      return notified;
  }
  {
    const state::WaitNotice notice(fmt::format("pageserver {} to attach the tenant", target));
    const Status attached =
        clients::attach_shard(cluster, id, target, source_serves ? kPlannedAttachTimeout : clients::kBulkTimeout);
    if (!attached && !(attached.error().code == ErrorCode::kNotFound && is_new)) return attached;
  }
  HELIUM_TRY(update_moving_shard(cluster, id, target, &state::ShardConfig::finish_move));
  return source_serves ? Status() : notify_computes(cluster, id.tenant);
}

// Calls begin_move_and_attach() under the locks of a planned migration.
Status attach_at_target(state::Cluster& cluster, const ShardId& id, uint64_t target, bool source_serves,
                        const std::stop_token& stop) {
  HELIUM_ASSIGN(const state::WorkLock placement, state::lock_placement(cluster, id));
  // Let creations and deletions at the source finish first. If the source is down, they cannot, and are retried later.
  std::optional<state::WorkLock> timeline_list;
  if (source_serves && id.number == 0) {
    HELIUM_ASSIGN(state::WorkLock lock,
                  state::lock_timeline_list(cluster, id.tenant, state::WorkLock::Mode::kExclusive));
    timeline_list.emplace(std::move(lock));
  }
  return begin_move_and_attach(cluster, id, target, source_serves, stop);
}

// Waits until the target pageserver has ingested as much WAL as the pageservers that the shard is leaving (step 4 in
// migration.h). Fails if the target lacks a branch or cannot read it, while one of those pageservers may have the only
// good copy of that branch.
Status catch_up_with_sources(const state::ClusterConfig& config, const state::TenantConfig& tenant, const ShardId& id) {
  // A split itself waits until its new shards have caught up.
  if (is_being_created(tenant) || id.number >= tenant.shard_map.serving_count()) return {};
  const state::ShardConfig& shard = tenant.shards[id.number];
  TimelineEnds source_ends;
  bool all_responded = true;
  for (const uint64_t source : shard.left_at) {
    const Result<TimelineEnds> ends = timeline_ends(config, source, id);
    all_responded &= ends || ends.error().code == ErrorCode::kNotFound;
    for (const auto& [timeline, end] : ends.value_or(TimelineEnds()))
      source_ends[timeline] = std::max(source_ends[timeline], end);
  }
  HELIUM_ASSIGN(TimelineEnds target_ends, timeline_ends(config, shard.pageserver, id));
  for (const state::TimelineConfig& timeline : tenant.timelines) {
    if (timeline.creation ||
        (target_ends.contains(timeline.id) && target_ends[timeline.id] >= source_ends[timeline.id]))
      continue;
    if (id.number != 0 && !source_ends.contains(timeline.id)) continue;  // Shard 0 may not have sent it yet.
    if (all_responded && !source_ends.contains(timeline.id)) {
      print_progress("branch '{}' is broken, and was already broken before the migration", timeline.branch_name);
      continue;
    }
    nlohmann::json request{{"upto_lsn", to_string(source_ends[timeline.id])}, {"safekeepers", nlohmann::json::array()}};
    for (const HostPort& safekeeper : clients::wal_addresses(config, timeline))
      request["safekeepers"].push_back(to_string(safekeeper));
    HELIUM_TRY(
        clients::call_pageserver(config, "POST", clients::timeline_path(id, timeline.id) + "/catch_up", request));
    HELIUM_TRY(clients::wait_for_ingest_with_progress(config, {id.tenant, timeline.id}, timeline.branch_name,
                                                      source_ends[timeline.id], id));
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
Status catch_up_remaining_branches(state::Cluster& cluster, const ShardId& id) {
  while (true) {
    HELIUM_ASSIGN(const state::TenantConfig before, load_without_deleted_timelines(cluster, id.tenant));
    Status status = catch_up_with_sources(cluster.config, before, id);
    if (status) return status;
    HELIUM_ASSIGN(const state::TenantConfig current, load_without_deleted_timelines(cluster, id.tenant));
    const auto still_exists = [&](const state::TimelineConfig& timeline) {
      return current.find_timeline(timeline.id) != nullptr;
    };
    if (std::ranges::all_of(before.timelines, still_exists)) return status;
  }
}

// Makes the computes use only the target (step 5 in migration.h).
Status switch_to_target(state::Cluster& cluster, const ShardId& id, uint64_t target) {
  HELIUM_ASSIGN(const state::WorkLock placement, state::lock_placement(cluster, id));
  HELIUM_TRY(cluster.refresh());
  HELIUM_ASSIGN(const state::ShardConfig* shard, require_shard(cluster.config, id));
  if (shard->pageserver != target || shard->moving_to.value_or(target) != target)
    return fail(ErrorCode::kExists,
                fmt::format("another command has moved {} to a different pageserver", cluster.config.shard_name(id)));
  HELIUM_TRY(notify_computes(cluster, id.tenant));
  return end_move(cluster, id, target);
}

}  // namespace

Status notify_computes(state::Cluster& cluster, const TenantId& tenant, Timeout lock_timeout) {
  Status first_error;
  HELIUM_ASSIGN(const std::vector<Endpoint> endpoints, endpoints_on(cluster, {tenant, {}}));
  for (const Endpoint& endpoint : endpoints) {
    // Wait for a launch that has registered the previous addresses, so that its agent exists and is notified.
    const Result<state::WorkLock> lock = state::lock_timeline(cluster, endpoint.timeline, lock_timeout);
    // Read the addresses under the lock, so that they cannot replace those of a failover that has happened since.
    HELIUM_TRY(cluster.refresh());
    keep_first_error(first_error, lock ? send_pageserver_addresses(cluster, endpoint) : fail(lock.error()));
  }
  return first_error;
}

Status migrate_shard(state::Cluster& cluster, ShardId id, uint64_t target, std::stop_token stop) {
  if (!cluster.object_store())
    return fail(ErrorCode::kInvalid, "cannot migrate a tenant, because this cluster has no object store");
  // The attach takes the shard from any owner, so a copy of the cluster would take it from the original.
  HELIUM_TRY(clients::check_store_is_not_foreign(cluster));
  HELIUM_TRY(clients::check_pageserver(cluster.config, target));
  HELIUM_ASSIGN(const state::ShardConfig* before, require_shard(cluster.config, id));
  const bool source_serves = before->pageserver == target || upload_at_source(cluster.config, id, *before);
  if (source_serves && before->pageserver != target) HELIUM_TRY(check_may_leave(cluster.config, id, *before));
  Status status = attach_at_target(cluster, id, target, source_serves, stop);
  if (status) status = catch_up_remaining_branches(cluster, id);
  if (status) status = switch_to_target(cluster, id, target);
  // The placement controller cleans up separately, so that its migrations do not wait for pageservers that are down.
  if (status && !stop.stop_possible()) status = clean_up_moved_shards(cluster);
  if (status) print_line("{} is on pageserver {}", cluster.config.shard_name(id), target);
  const state::ShardConfig* after = cluster.config.find_shard(id);
  if (status || after == nullptr || after->moving_to != target) return status;
  Error error = std::move(status).error();
  error.hint += fmt::format("{}The migration is unfinished. Run '{}' to continue it, or pass "
                            "another --to to replace it.",
                            error.hint.empty() ? "" : " ",
                            clients::migration_command(*cluster.config.find_tenant(id.tenant), id.number, target));
  return fail(std::move(error));
}

Status fail_over_shard(state::Cluster& cluster, ShardId id, uint64_t target, std::stop_token stop) {
  HELIUM_ASSIGN(const state::ShardConfig* shard, require_shard(cluster.config, id));
  if (shard->pageserver == target && !shard->moving_to) return {};
  HELIUM_TRY(clients::check_store_is_not_foreign(cluster));
  HELIUM_TRY(begin_move_and_attach(cluster, id, target, /*source_serves=*/false, stop));
  return end_move(cluster, id, target);
}

Status drop_shard_at(state::Cluster& cluster, const ShardId& id, uint64_t pageserver) {
  HELIUM_ASSIGN(const state::WorkLock placement, state::lock_placement(cluster, id));
  HELIUM_TRY(cluster.refresh());
  const state::ShardConfig* found = cluster.config.find_shard(id);
  if (found == nullptr || found->moving_to || !found->left_at.contains(pageserver)) return {};
  const state::ShardConfig shard = *found;  // A copy, because an attach reloads the cluster.
  const auto drop = [&] {
    return clients::call_pageserver(cluster.config, pageserver, "POST", clients::tenant_path(id) + "/forget");
  };
  auto dropped = drop();
  // A pageserver refuses to drop a shard (kExists) if it has data that is not uploaded, or if it owns the shard in
  // the object store. If all data is uploaded, it must be the owner: it has executed an attach that had no assignment
  // number. No compute uses it, so attach the shard at its configured pageserver again, which takes back the
  // ownership, and then retry the drop.
  if (!dropped && dropped.error().code == ErrorCode::kExists && check_fully_uploaded(cluster.config, pageserver, id)) {
    print_progress(
        "pageserver {} attached {} after that migration was canceled; attaching it to pageserver {} again ...",
        pageserver, cluster.config.shard_name(id), shard.pageserver);
    const Status attached = clients::attach_shard(cluster, id, shard.pageserver, kPlannedAttachTimeout);
    dropped = attached ? drop() : fail(attached.error());
  }
  if (!dropped) {
    print_progress("pageserver {} keeps its files of {} for now: {}", pageserver, cluster.config.shard_name(id),
                   dropped.error().full_text());
    return {};
  }
  const state::ShardConfig* current = cluster.config.find_shard(id);
  const uint64_t assignment = current != nullptr ? current->assignment : 0;
  return cluster.update(id.tenant, [&](state::ClusterConfig& config) -> Status {
    HELIUM_ASSIGN(state::ShardConfig * moved, require_shard(config, id));
    // A failover may have taken the shard there and away again in the meantime.
    if (moved->assignment == assignment) moved->left_at.erase(pageserver);
    return {};
  });
}

Status finish_migrations(state::Cluster& cluster) {
  Status first_error;
  std::vector<ShardId> shards;
  for (const state::TenantConfig& tenant : cluster.config.tenants) {
    if (tenant.is_moving()) std::ranges::copy(tenant.shard_ids(), std::back_inserter(shards));
  }
  for (const ShardId& id : shards) {
    const state::ShardConfig* shard = cluster.config.find_shard(id);
    if (shard == nullptr || !shard->moving_to) continue;
    print_line("Finishing the interrupted migration of {} ...", cluster.config.shard_name(id));
    keep_first_error(first_error, migrate_shard(cluster, id, *shard->moving_to));
  }
  return first_error;
}

Status clean_up_moved_shards(state::Cluster& cluster) {
  std::map<uint64_t, std::vector<ShardId>> shards_by_pageserver;
  for (const state::TenantConfig& tenant : cluster.config.tenants) {
    for (const ShardId& id : tenant.shard_ids()) {
      const state::ShardConfig& shard = tenant.shards[id.number];
      if (shard.moving_to) continue;
      for (const uint64_t pageserver : shard.left_at) shards_by_pageserver[pageserver].push_back(id);
    }
  }
  for (const auto& [pageserver, shards] : shards_by_pageserver) {
    for (const ShardId& shard : shards) {
      if (!clients::check_pageserver(cluster.config, pageserver)) break;
      HELIUM_TRY(drop_shard_at(cluster, shard, pageserver));
    }
  }
  return {};
}

}  // namespace helium::control
