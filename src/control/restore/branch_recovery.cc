#include "control/restore/branch_recovery.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>

#include "common/base/output.h"
#include "common/state/endpoint.h"
#include "common/state/error_codes.h"
#include "common/state/work_lock.h"
#include "control/clients/storage_api.h"
#include "control/clients/timelines.h"
#include "control/core/computes/compute_stop.h"
#include "control/core/computes/node_calls.h"
#include "control/core/operations/operation_store.h"
#include "control/features/backup/restore_record.h"
#include "control/restore/storage_recovery.h"
#include "control/store/endpoint_records.h"
#include "control/store/history_timelines.h"
#include "node/daemons/daemons.h"
#include "control/restore/shard_recovery.h"

namespace helium::restore {
namespace {

constexpr Timeout kComputeStopTimeout = std::chrono::seconds(10);

std::string describe_possible_loss(const WalCopies& copies) {
  if (copies.holders.empty())
    return "no safekeeper has its WAL, so the commits that were not uploaded to the object store would be lost";
  return fmt::format("only safekeeper {} has its WAL, which is known to be committed up to {}. Later commits would be "
                     "lost{}",
                     fmt::join(copies.holders, " and "), to_string(copies.commit_lsn),
                     copies.flush_lsn > copies.commit_lsn
                         ? fmt::format(", including any in its WAL up to {}", to_string(copies.flush_lsn))
                         : "");
}

Status set_closed(state::Cluster& cluster, const TenantTimelineId& id, bool is_closed) {
  return cluster.update([&](state::ClusterConfig& config) -> Status {
    state::TimelineConfig* timeline = config.find_timeline(id);
    if (timeline == nullptr || timeline->branch.is_history())
      return fail(ErrorCode::kExists, "another command has changed the branch", "Try again.");
    // A restore or reset closes the branch itself. Other operations may be waiting for this recovery.
    HELIUM_ASSIGN(const std::vector<control::Operation> open, control::open_operations(cluster, id.tenant));
    for (const control::Operation& operation : open) {
      const auto swaps = [&](const control::Step& step) {
        return step.kind == control::StepKind::kSwap && (step.timeline == id.timeline || step.other == id.timeline);
      };
      if (std::ranges::any_of(operation.steps, swaps))
        return fail(kObjectLocked, "the branch is being restored or reset", "Try again when that has finished.");
    }
    timeline->branch.is_closed = is_closed;
    return {};
  });
}

// Replaces the timeline with a successor. It stays closed until then, so that no primary commits on it if its
// safekeepers come back. `expected` is what the caller has found, and the operator may rely on that WAL.
Status continue_on_successor(state::Cluster& cluster, const TenantTimelineId& id, const WalCopies& expected,
                             bool skips_damaged) {
  {
    // The lock waits for a launch that is in progress, so that its compute is stopped below.
    HELIUM_ASSIGN(const state::WorkLock launches, state::lock_timeline(cluster, id.timeline));
    HELIUM_TRY(set_closed(cluster, id, true));
  }
  HELIUM_ASSIGN(std::vector<state::Endpoint> endpoints, control::endpoints_on(cluster, id));
  std::erase_if(endpoints, [](const state::Endpoint& each) { return each.mode == EndpointMode::kStatic; });
  // A compute on a node that is down cannot be fenced without safekeepers. It never gets a client of the new timeline.
  std::vector<state::Endpoint> reachable = endpoints;
  std::erase_if(reachable, [&](const state::Endpoint& each) { return control::is_on_down_node(cluster, each); });
  HELIUM_TRY(control::stop_computes(cluster, reachable, node::StopMode::kImmediate, kComputeStopTimeout));
  HELIUM_ASSIGN(const WalCopies copies,
                find_wal_copies(cluster, id.tenant, *cluster.config.find_timeline(id), IfStopped::kCountAsLost));
  if (copies.is_complete) {
    print_line("Most safekeepers have the branch again, so nothing is lost");
    return set_closed(cluster, id, false);
  }
  for (const uint64_t holder : expected.holders) {
    if (std::ranges::count(copies.holders, holder) > 0) continue;
    return fail(
        ErrorCode::kUnavailable, fmt::format("safekeeper {} has WAL of the branch, but has stopped responding", holder),
        "No WAL was lost, and the branch stays closed. Start that safekeeper if you can, and run this command again.");
  }
  HELIUM_TRY(upload_surviving_wal(cluster.config, id, copies));
  std::vector<TimelineId> others;
  for (const state::TimelineConfig& each : cluster.config.find_tenant(id.tenant)->timelines) {
    if (each.id != id.timeline && !each.branch.is_history()) others.push_back(each.id);
  }
  HELIUM_ASSIGN(const Recovery recovery,
                replay_stored_wal(cluster.config, id, others, {.purpose = "recover", .skips_damaged = skips_damaged}));
  if (recovery.kind == Recovery::Kind::kMovedBack) {
    const state::TimelineConfig* ancestor = cluster.config.find_timeline({id.tenant, recovery.end_timeline});
    if (ancestor != nullptr && !ancestor->branch.is_history())
      return fail(ErrorCode::kInvalid,
                  fmt::format("the pageserver lacks WAL that the branch inherits from '{}'", ancestor->branch_name),
                  "If that branch has lost its safekeepers too, recover it first. Then run this command again.");
  }
  HELIUM_TRY(create_successor(cluster.config, id.tenant, recovery));
  HELIUM_TRY(cluster.update([&](state::ClusterConfig& config) -> Status {
    state::TimelineConfig* timeline = config.find_timeline(id);
    if (timeline == nullptr || !timeline->branch.is_closed)
      return fail(ErrorCode::kExists, "another command has changed the branch", "Try again.");
    timeline->branch.is_closed = false;
    return stage_recoveries(cluster, id.tenant, {recovery});
  }));
  print_line("Branch '{}' continues at {} on timeline {}{}: {}",
             cluster.config.find_timeline({id.tenant, recovery.successor_id()})->branch_name,
             to_string(recovery.end_lsn), to_string(recovery.successor_id()),
             recovery.last_commit_time.empty() ? "" : ", after the commit of " + recovery.last_commit_time,
             describe_outcome(recovery));
  return {};
}

// Attaches the timeline's tenant if neither the state nor the pageserver has it.
Status attach_unknown_tenant(const state::ClusterConfig& config, const TenantTimelineId& id) {
  const uint64_t pageserver = config.pageserver_of(id.tenant).id;
  const auto found = clients::call_pageserver(config, pageserver, "GET", clients::timeline_path(id));
  if (found || config.find_tenant(id.tenant) != nullptr) return without_value(found);
  HELIUM_TRY(clients::call_pageserver(config, pageserver, "POST", clients::tenant_path(id.tenant) + "/attach", nullptr,
                                      clients::kBulkTimeout));
  return without_value(clients::call_pageserver(config, pageserver, "GET", clients::timeline_path(id)));
}

Status register_timeline(state::Cluster& cluster, const TenantTimelineId& id, const std::string& branch_name) {
  HELIUM_TRY(attach_unknown_tenant(cluster.config, id));
  HELIUM_ASSIGN(const clients::PageserverTimeline stored, clients::pageserver_timeline(cluster.config, id));
  HELIUM_ASSIGN(const backup::RestoreRecord record, backup::load_restore_record(cluster));
  // The branch is closed until adopt_timeline() has checked its safekeepers.
  state::TimelineConfig timeline{.id = id.timeline,
                                 .branch_name = branch_name,
                                 .ancestor_id = stored.ancestor_id,
                                 .start_lsn = stored.start_lsn,
                                 .pg_version = stored.pg_version,
                                 .system_id = stored.system_id,
                                 .branch = {.is_closed = true}};
  return cluster.update([&](state::ClusterConfig& config) -> Status {
    if (timeline.ancestor_id && config.find_timeline({id.tenant, *timeline.ancestor_id}) == nullptr)
      return fail(ErrorCode::kInvalid,
                  fmt::format("its ancestor {} is not a branch either", to_string(*timeline.ancestor_id)),
                  "Adopt that timeline first.");
    if (config.find_tenant(id.tenant) == nullptr) {
      const uint64_t pageserver = config.pageserver_of(id.tenant).id;
      state::TenantConfig& added = config.tenants.emplace_back(state::TenantConfig{.id = id.tenant});
      added.project.settings.max_inherited_role = "none";  // Nothing records who could see the project.
      added.shards[0].pageserver = pageserver;
      added.shards[0].assignment = uint64_t{record.incarnation} << 32;
    }
    state::TenantConfig& tenant = *config.find_tenant(id.tenant);
    HELIUM_TRY(clients::check_new_branch_name(tenant, branch_name));
    state::TimelineConfig& added = tenant.timelines.emplace_back(timeline);
    if (!added.ancestor_id) return {};
    // The branch gets its parent's roles like a new one, and therefore no password of a protected branch.
    const TimelineId parent = state::current_timeline_of(tenant, *tenant.find_timeline(*added.ancestor_id)).id;
    HELIUM_ASSIGN(const control::Catalog catalog, control::load_catalog(cluster, parent));
    added.creation = {.ancestor_lsn = added.start_lsn};
    HELIUM_TRY(control::inherit_catalog(cluster, tenant, added, catalog, std::nullopt,
                                        control::TimelineUser::kSameAsAncestor,
                                        /*has_own_history=*/stored.last_record_lsn > stored.start_lsn));
    added.creation.reset();
    return {};
  });
}

}  // namespace

Status recover_branch(state::Cluster& cluster, const TenantTimelineId& id, bool accepts_loss, bool skips_damaged) {
  const state::TimelineConfig timeline = *cluster.config.find_timeline(id);
  if (!cluster.object_store())
    return fail(ErrorCode::kInvalid, "a recovery needs an object store, and this cluster has none",
                "Continue from the pageserver's data with 'helium timeline restore BRANCH --lsn LSN'.");
  HELIUM_TRY(clients::check_pageserver(cluster.config, id.tenant));
  HELIUM_ASSIGN(const WalCopies copies, find_wal_copies(cluster, id.tenant, timeline, IfStopped::kCountAsLost));
  const bool is_intact = copies.is_complete || (timeline.members.empty() && copies.holders.empty());
  if (is_intact && timeline.branch.is_closed) return set_closed(cluster, id, false);  // A recovery was interrupted.
  if (is_intact)
    return fail(ErrorCode::kInvalid, fmt::format("branch '{}' has lost no commit", timeline.branch_name),
                "Nothing was changed. If a single safekeeper is lost, see 'helium admin safekeeper replace --help'.");
  if (!accepts_loss) {
    return fail(ErrorCode::kInvalid,
                fmt::format("most safekeepers of branch '{}' are stopped or have lost it: {}", timeline.branch_name,
                            describe_possible_loss(copies)),
                "Nothing was changed. If the stopped safekeepers still have their disks, run 'helium start' and lose "
                "nothing. Otherwise run this command with --accept-loss, which also drops the branch's replication "
                "slots.");
  }
  return continue_on_successor(cluster, id, copies, skips_damaged);
}

Status adopt_timeline(state::Cluster& cluster, const TenantTimelineId& id, const std::string& branch_name,
                      bool skips_damaged) {
  HELIUM_TRY(clients::check_safekeeper_majority(cluster.config));
  const state::TimelineConfig* known = cluster.config.find_timeline(id);
  if (known != nullptr && (!known->branch.is_closed || known->branch_name != branch_name))
    return fail(ErrorCode::kExists,
                fmt::format("timeline {} is already branch '{}'", to_string(id.timeline), known->branch_name));
  if (known == nullptr) HELIUM_TRY(register_timeline(cluster, id, branch_name));
  // The state has learned of the whole project only through this timeline.
  if (cluster.object_store() && cluster.config.find_tenant(id.tenant)->timelines.size() == 1)
    HELIUM_TRY(attach_stored_shards(cluster, id.tenant));
  const state::TimelineConfig timeline = *cluster.config.find_timeline(id);
  HELIUM_ASSIGN(const WalCopies copies, find_wal_copies(cluster, id.tenant, timeline, IfStopped::kFail));
  if (!copies.is_complete) return continue_on_successor(cluster, id, copies, skips_damaged);
  Recovery recovery{.timeline = id.timeline, .generation = copies.membership.generation};
  for (const wire::Member& member : copies.membership.members) recovery.members.push_back(member.id);
  HELIUM_TRY(cluster.update([&](state::ClusterConfig& config) -> Status {
    config.find_timeline(id)->branch.is_closed = false;
    return stage_recoveries(cluster, id.tenant, {recovery});
  }));
  print_line("Timeline {} is now branch '{}', with all its commits", to_string(id.timeline), branch_name);
  return {};
}

}  // namespace helium::restore
