#include "control/controller/moves.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/base/failpoint.h"
#include "common/base/log.h"
#include "common/base/threads/periodic_task.h"
#include "common/http/client.h"
#include "common/state/endpoint.h"
#include "common/state/work_lock.h"
#include "control/clients/storage_api.h"
#include "control/clients/timelines.h"
#include "control/core/computes/node_calls.h"
#include "control/core/endpoints/fence.h"
#include "control/core/operations/migration.h"
#include "control/core/safekeeper_change.h"
#include "control/features/backup/state_upload.h"
#include "control/store/endpoint_records.h"
#include "control/store/etcd/client.h"
#include "control/store/etcd/replica.h"
#include "control/store/keys.h"
#include "node/endpoints/old_primaries.h"
#include "control/controller/observation.h"

namespace helium::controller {
namespace {

using placement::Move;
using MoveKind = Move::Kind;

Status outdated_move() { return fail(ErrorCode::kExists, "the state has changed since the move was planned"); }

Status remove_unused_pageserver(state::ClusterConfig& config, uint64_t id) {
  const auto needs_it = [&](const state::TenantConfig& tenant) {
    return std::ranges::any_of(tenant.shards,
                               [&](const auto& each) { return each.pageserver == id || each.moving_to == id; });
  };
  if (config.pageservers.size() == 1 || std::ranges::any_of(config.tenants, needs_it)) return outdated_move();
  config.remove_pageserver(id);
  return {};
}

Status apply_to_state(state::Cluster& cluster, const Move& move) {
  state::ClusterConfig& config = cluster.config;
  const state::ShardConfig* shard = config.find_shard(move.shard);
  if (move.shard.tenant.is_valid() && shard == nullptr) return outdated_move();
  switch (move.kind) {
    case MoveKind::kAddSafekeeper: return control::add_safekeeper_to_node(config, move.to);
    case MoveKind::kRetireSafekeeper:
      if (control::is_safekeeper_used(config, move.from)) return outdated_move();
      config.find_safekeeper(move.from)->role = state::SafekeeperRole::kRetired;
      return {};
    case MoveKind::kRemovePageserver: return remove_unused_pageserver(config, move.from);
    case MoveKind::kFinishFilling: return stage_filled_pageserver(cluster, move.to);
    case MoveKind::kSetSecondary: stage_secondary(cluster, move.shard, move.to); return {};
    case MoveKind::kMigrate:
      if (shard->pageserver != move.from || shard->moving_to) return outdated_move();
      break;
    case MoveKind::kFailOver:
      // A pageserver that has failed is no longer new, so it takes no tenants back.
      if (move.reason == Move::Reason::kDown) HELIUM_TRY(stage_filled_pageserver(cluster, move.from));
      break;
    case MoveKind::kReplaceSafekeeper:
      // A safekeeper stops being active when the operator begins to replace it.
      if (config.find_safekeeper(move.from)->role != state::SafekeeperRole::kActive) return outdated_move();
      break;
    default:
      if (config.find_timeline(move.timeline_id()) == nullptr) return outdated_move();
  }
  stage_move(cluster, move);
  return {};
}

// A change can wait for an election (docs/protocols/membership.md). Without a primary, a fence provides one.
Status hold_election_if_idle(const state::Cluster& cluster, const TenantTimelineId& id) {
  HELIUM_ASSIGN(const state::WorkLock lock, state::lock_timeline(cluster, id.timeline));
  HELIUM_ASSIGN(const std::vector<state::Endpoint> endpoints, control::endpoints_on(cluster, id));
  const std::vector<state::Endpoint> running = control::running_among(cluster, endpoints);
  if (node::is_primary_lock_held(cluster, id.timeline) || std::ranges::any_of(running, &state::Endpoint::is_primary))
    return {};
  return control::fence_timeline(cluster, id);
}

Result<wire::Membership> change_member(state::Cluster& cluster, const Move& move, const std::stop_token& stop) {
  // A restored state must name a safekeeper that still has the timeline. So only a repair may run ahead of the backup.
  while (move.reason >= Move::Reason::kDraining && !move.is_abort && !backup::upload_state(cluster)) {
    if (!sleep_unless_stopped(stop, std::chrono::seconds(5))) break;
  }
  Result<wire::Membership> changed = control::change_member(
      cluster, {move.timeline_id(), move.from, move.to}, move.is_abort, [](const std::string&) {}, stop);
  if (!changed && changed.error().code == ErrorCode::kTimeout) (void)hold_election_if_idle(cluster, move.timeline_id());
  return changed;
}

// A replacement ends by retiring the old safekeeper, or the new one if the operator aborts it.
Status continue_replacement(state::Cluster& cluster, const Move& move, const std::stop_token& stop) {
  const placement::Policy policy = policy_of(cluster.config, {});
  if (!policy.is_manual) return {};  // The planner now repairs each timeline by itself.
  if (!policy.replaces_safekeepers) return fail(ErrorCode::kUnavailable, "the setting replaces-safekeepers is off");
  const auto *old = cluster.config.find_safekeeper(move.from), *added = cluster.config.find_safekeeper(move.to);
  if (old == nullptr || old->role == state::SafekeeperRole::kRetired) return {};
  if (added != nullptr && added->role == state::SafekeeperRole::kRetired) return {};
  return control::replace_safekeeper(cluster, {.old_id = move.from, .new_id = move.to, .stop = stop});
}

Status remove_stale_copy(const state::Cluster& cluster, const Move& move, const TimelineSurvey& survey) {
  // To a former leader, a member that its successor has added looks stale.
  HELIUM_TRY(state::etcd::confirm_leadership(cluster.dir()));
  const state::ClusterConfig& config = cluster.config;
  const state::TimelineConfig* timeline = config.find_timeline(move.timeline_id());
  if (timeline == nullptr || std::ranges::count(timeline->members, move.from) > 0) return {};
  // The newcomer of an aborted change may be the only one that has seen that change's generation.
  const uint32_t generation = std::max(survey.generation, survey.other_copies.at(move.from));
  const Result<std::string> response = http::expect_ok(
      http::request(config.direct_address(*config.find_safekeeper(move.from)).http(), "DELETE",
                    fmt::format("{}?generation={}", clients::timeline_path(move.timeline_id()), generation)));
  return response || response.error().code == ErrorCode::kNotFound ? Status() : fail(response.error());
}

}  // namespace

Status commit_moves(state::Cluster& cluster, const std::vector<Move>& moves) {
  const auto apply = [&](state::ClusterConfig&) -> Status {
    for (const Move& each : moves) HELIUM_TRY(apply_to_state(cluster, each));
    return {};
  };
  const Move& move = moves.front();
  HELIUM_TRY(move.shard.tenant.is_valid() ? cluster.update(moves.size() == 1 ? move.shard.tenant : TenantId(), apply)
                                          : cluster.update(apply));
  if (move.kind == MoveKind::kReplaceSafekeeper)
    log::warn("a safekeeper has lost WAL and is being replaced", {{"old", move.from}, {"new", move.to}});
  const bool changes_safekeepers = move.kind == MoveKind::kAddSafekeeper || move.kind == MoveKind::kRetireSafekeeper;
  return changes_safekeepers ? state::publish_trust(cluster) : Status();
}

Result<std::optional<wire::Membership>> perform_move(state::Cluster& cluster, const Move& move, const Survey& survey,
                                                     const std::stop_token& stop) {
  Status done;
  switch (move.kind) {
    case MoveKind::kChangeMember: return change_member(cluster, move, stop);
    case MoveKind::kReplaceSafekeeper: done = continue_replacement(cluster, move, stop); break;
    case MoveKind::kFailOver: done = control::fail_over_shard(cluster, move.shard, move.to, stop); break;
    case MoveKind::kMigrate: done = control::migrate_shard(cluster, move.shard, move.to, stop); break;
    case MoveKind::kCreateCopy: done = clients::create_missed_timeline(cluster, move.timeline_id(), move.to); break;
    case MoveKind::kRemoveCopy: done = remove_stale_copy(cluster, move, survey.at(move.timeline_id())); break;
    case MoveKind::kDropTenant: done = control::drop_shard_at(cluster, move.shard, move.from); break;
    default: break;
  }
  HELIUM_TRY(done);
  return std::optional<wire::Membership>();
}

Status finish_move(state::Cluster& cluster, const Move& move, const std::optional<wire::Membership>& membership) {
  hit_failpoint(Failpoint::kControlDiesAt, fmt::format("after {}", kind_name(move.kind)));
  return cluster.update(move.shard.tenant, [&](state::ClusterConfig& config) -> Status {
    if (state::TimelineConfig* timeline = config.find_timeline(move.timeline_id()); timeline != nullptr && membership) {
      std::set<uint64_t> former(timeline->members.begin(), timeline->members.end());
      if (move.to != 0) former.insert(move.to);
      for (const wire::Member& member : membership->previous) former.insert(member.id);
      for (const wire::Member& member : membership->members) former.erase(member.id);
      HELIUM_TRY(stage_former_members(cluster, move.timeline_id(), former));
      control::record_membership(*timeline, *membership);
    }
    stage_end_of_move(cluster, key_of(move));
    return {};
  });
}

}  // namespace helium::controller
