#include "control/core/operations/split.h"

#include <thread>

#include "common/base/failpoint.h"
#include "common/base/log.h"
#include "common/base/threads/backoff.h"
#include "control/clients/assignment.h"
#include "control/clients/placement/choice.h"
#include "control/clients/shards.h"
#include "control/clients/timelines.h"
#include "control/core/computes/assignments.h"
#include "control/core/operations/migration.h"
#include "control/core/operations/named_lock.h"
#include "control/features/backup/state_upload.h"
#include "control/store/documents.h"

namespace helium::control {
namespace {

constexpr const char* kSplitKind = "split";
constexpr const char* kRunningSplitLabel = "running_split";
// A new shard is attached empty. The timeout is short, so that a pageserver that hangs does not delay a cancellation.
constexpr Timeout kNewShardAttachTimeout = std::chrono::seconds(10);
constexpr Timeout kSplitFailureTime = std::chrono::minutes(15);  // A failover or a reboot takes less time.

// Applies `change` to the tenant and its split in one commit.
Status update_split(state::Cluster& cluster, const TenantId& id,
                    const std::function<Status(state::TenantConfig&, Split&)>& change) {
  return cluster.update(id, [&](state::ClusterConfig& config) -> Status {
    HELIUM_ASSIGN(state::TenantConfig * tenant, clients::find_tenant(config, to_string(id)));
    HELIUM_ASSIGN(Split split, load_split(cluster, id));
    HELIUM_TRY(change(*tenant, split));
    if (!split.is_running()) split.ended_at = state::unix_millis();
    state::Document document{kSplitKind, to_string(id), to_string(id), json_text(split)};
    if (split.is_running()) document.labels = {kRunningSplitLabel};
    cluster.stage(std::move(document));
    return {};
  });
}

Status end_split(state::Cluster& cluster, const TenantId& id, SplitStatus status, const std::string& error = "") {
  log::info("a split has ended", {{"tenant", id}, {"status", enum_name(status)}, {"error", error}});
  return update_split(cluster, id, [&](state::TenantConfig&, Split& split) {
    split.status = status;
    split.error = error;
    return Status();
  });
}

// Cancels the split unless it is committed or already being canceled.
Status abort_split(state::Cluster& cluster, const TenantId& id, const std::string& reason) {
  const state::TenantConfig* tenant = cluster.config.find_tenant(id);
  HELIUM_ASSIGN(const Split split, load_split(cluster, id));
  if (tenant == nullptr || split.is_canceling || tenant->shard_map.serving_count() > split.former_shards) return {};
  log::warn("aborting a split", {{"tenant", id}, {"reason", reason}});
  return update_split(cluster, id, [&](state::TenantConfig&, Split& stored) {
    stored.is_canceling = true;
    stored.abort_reason = "the split was aborted, because " + reason;
    return Status();
  });
}

// Returns true if the safekeepers will soon slow commits because of the new shards. They do so only with sandboxes.
Result<bool> is_near_lag_limit(const state::Cluster& cluster, const TenantId& id,
                               std::span<const clients::ShardStatus> shards) {
  const state::ClusterConfig& config = cluster.config;
  const uint64_t limit = config.isolation.enabled ? config.isolation.lag_limit_bytes / 4 * 3 : 0;
  const auto may_hold_wal = [&](const auto& each) {
    return each.missing_timelines > 0 || each.upload_lag_bytes > limit;
  };
  if (limit == 0 || std::ranges::none_of(shards, may_hold_wal)) return false;
  HELIUM_ASSIGN(const std::vector<Endpoint> running, running_endpoints(cluster));
  for (const Endpoint& endpoint : running) {
    const state::TimelineConfig* timeline = config.find_timeline({id, endpoint.timeline});
    if (timeline == nullptr) continue;
    Lsn committed = timeline->start_lsn, uploaded = timeline->start_lsn;
    for (const uint64_t member : timeline->members) {
      const auto status = clients::get_json_from_safekeeper(config, member, clients::timeline_path({id, timeline->id}));
      if (!status) continue;
      committed = std::max(committed, clients::lsn_field(*status, "commit_lsn").value_or(Lsn()));
      uploaded = std::max(uploaded, clients::lsn_field(*status, "remote_consistent_lsn").value_or(Lsn()));
    }
    if (committed > uploaded + limit) return true;
  }
  return false;
}

// Copies the map that shard 0 has reported into the state.
Status store_shard_map(state::Cluster& cluster, const TenantId& id, const ShardMap& map) {
  const state::TenantConfig& before = *cluster.config.find_tenant(id);
  if (map.epoch <= before.shard_map.epoch)
    return fail(ErrorCode::kUnavailable, fmt::format("shard 0 reports the outdated shard map {}", map.epoch));
  // Only a map without these shards proves that a cancellation has won against the commit.
  const auto retained = std::ranges::mismatch(map.splits, before.shard_map.splits).in1 - map.splits.begin();
  clients::remove_deleted_shards(cluster.config, before, static_cast<uint32_t>(retained));
  return update_split(cluster, id, [&](state::TenantConfig& tenant, Split& split) {
    if (map.epoch <= tenant.shard_map.epoch) return Status();
    std::erase_if(split.pageservers, [&](uint64_t each) { return !cluster.config.find_pageserver(each); });
    if (split.pageservers.empty()) split.pageservers = {tenant.shards[0].pageserver};
    std::erase_if(split.attached, [&](uint32_t number) { return number >= retained; });
    split.has_begun |= map.count() > split.former_shards;
    clients::set_shard_map(tenant, map, split.pageservers);
    return Status();
  });
}

Status attach_new_shards(state::Cluster& cluster, const TenantId& id, const Split& split, const ShardMap& map) {
  Status first_error;
  std::set<uint32_t> attached;
  std::set<uint64_t> failed_pageservers;
  for (uint32_t number = split.former_shards; number < map.count(); ++number) {
    const state::ShardConfig* shard = cluster.config.find_shard(map.shard(id, number));
    // A migration or a failover attaches the shard itself.
    if (split.attached.contains(number) || shard == nullptr || shard->moving_to) continue;
    const uint64_t pageserver = shard->pageserver;
    if (failed_pageservers.contains(pageserver)) continue;
    const Status status = clients::attach_shard(cluster, map.shard(id, number), pageserver, kNewShardAttachTimeout);
    hit_failpoint(Failpoint::kControlDiesAt, "after split attach");
    if (status) attached.insert(number);
    if (!status) failed_pageservers.insert(pageserver);
    if (first_error) first_error = status;
  }
  if (attached.empty()) return first_error;
  HELIUM_TRY(update_split(cluster, id, [&](state::TenantConfig&, Split& stored) {
    stored.attached.insert(attached.begin(), attached.end());
    return Status();
  }));
  return first_error;
}

Status begin_at_shard_zero(state::Cluster& cluster, const TenantId& id, const Split& split, const ShardMap& map) {
  hit_failpoint(Failpoint::kControlDiesAt, "before split begin");
  const auto begun = clients::begin_split(cluster.config, id, map, split.shards);
  hit_failpoint(Failpoint::kControlDiesAt, "after split begin");
  if (begun || begun.error().code != ErrorCode::kInvalid) return without_value(begun);
  return end_split(cluster, id, SplitStatus::kFailed, begun.error().full_text());
}

// Performs the next step of a running split. Returns false if the split must wait for its new shards.
Result<bool> perform_split_step(state::Cluster& cluster, const TenantId& id, const Split& split) {
  using enum clients::SplitOrder;
  HELIUM_ASSIGN(const clients::TenantShards reported, clients::get_shards(cluster.config, id));
  const ShardMap& map = reported.map;
  const auto new_shards =
      std::span(reported.shards).subspan(std::min<size_t>(split.former_shards, reported.shards.size()));
  const auto send = [&](clients::SplitOrder order) -> Status {
    hit_failpoint(Failpoint::kControlDiesAt, "before split " + enum_name(order));
    HELIUM_TRY(clients::send_split_order(cluster.config, id, order, map.epoch));
    hit_failpoint(Failpoint::kControlDiesAt, "after split " + enum_name(order));
    return {};
  };
  if (map != cluster.config.find_tenant(id)->shard_map) {
    HELIUM_TRY(store_shard_map(cluster, id, map));
  } else if (map.phase == SplitPhase::kCopying && split.is_canceling) {
    HELIUM_TRY(send(kCancel));
  } else if (map.phase == SplitPhase::kCopying) {
    HELIUM_ASSIGN(const bool must_abort, is_near_lag_limit(cluster, id, new_shards));
    if (must_abort) {
      HELIUM_TRY(
          abort_split(cluster, id, "the WAL that is kept for the new shards is near the setting sandbox-lag-limit"));
      return true;
    }
    HELIUM_TRY(attach_new_shards(cluster, id, split, map));
    // For a commit, shard 0 requests new reports, so it can succeed before `is_ready` is set.
    const auto is_copying = [](const auto& each) { return each.missing_timelines > 0 || each.unfiltered_bytes > 0; };
    if (reported.is_ready || std::ranges::none_of(new_shards, is_copying)) {
      const Status committed = send(kCommit);
      if (committed) return true;
      if (reported.is_ready || committed.error().code != ErrorCode::kUnavailable) return fail(committed.error());
    }
    for (const clients::ShardStatus& each : new_shards) {
      if (!each.error.empty())
        return fail(ErrorCode::kUnavailable, fmt::format("new shard {} is not ready ({})", each.id.number, each.error));
    }
    return false;
  } else if (map.count() > split.former_shards) {
    // If the state is from an earlier time, even a finished split needs the attaches and the routes.
    HELIUM_TRY(attach_new_shards(cluster, id, split, map));
    HELIUM_TRY(notify_computes(cluster, id));
    if (map.phase == SplitPhase::kSwitching) HELIUM_TRY(backup::upload_state(cluster));
    HELIUM_TRY(map.phase == SplitPhase::kSwitching ? send(kFinish) : end_split(cluster, id, SplitStatus::kFinished));
  } else if (split.has_begun) {
    HELIUM_TRY(end_split(cluster, id, split.abort_reason.empty() ? SplitStatus::kCanceled : SplitStatus::kFailed,
                         split.abort_reason));
  } else if (split.is_canceling) {
    HELIUM_TRY(send(kCancel));  // This uses up the epoch, which a late order to begin could still take.
    HELIUM_TRY(update_split(cluster, id, [](state::TenantConfig&, Split& stored) {
      stored.has_begun = true;
      return Status();
    }));
  } else {
    HELIUM_TRY(begin_at_shard_zero(cluster, id, split, map));
  }
  return true;
}

}  // namespace

Result<bool> advance_split(state::Cluster& cluster, const TenantId& id) {
  constexpr int kStepsMax = 16;
  const NamedLock lock("the split of " + to_string(id), Timeout(0));
  for (int step = 0; lock && step < kStepsMax; ++step) {
    HELIUM_TRY(cluster.refresh());
    HELIUM_ASSIGN(const Split split, load_split(cluster, id));
    const state::TenantConfig* tenant = cluster.config.find_tenant(id);
    if (!split.is_running() || tenant == nullptr || tenant->project.is_purging) return true;
    const Result<bool> has_advanced = perform_split_step(cluster, id, split);
    if (const std::string error = has_advanced ? "" : has_advanced.error().full_text(); error != split.error) {
      if (!has_advanced) log::info("a step of a split will be retried", {{"tenant", id}, {"error", error}});
      HELIUM_TRY(update_split(cluster, id, [&](state::TenantConfig&, Split& stored) {
        if (stored.is_running()) stored.error = error;
        if (error.empty() || stored.failing_since == 0) stored.failing_since = error.empty() ? 0 : state::unix_millis();
        return Status();
      }));
    }
    if (!has_advanced && split.failing_since != 0 &&
        Timeout(state::unix_millis() - split.failing_since) > kSplitFailureTime)
      HELIUM_TRY(abort_split(cluster, id, "it kept failing: " + has_advanced.error().message));
    if (!has_advanced.value_or(false)) return has_advanced;
  }
  return false;
}

Result<Split> load_split(const state::Cluster& cluster, const TenantId& tenant) {
  return load_document<Split>(cluster, kSplitKind, to_string(tenant));
}

Status store_new_split(state::Cluster& cluster, const TenantId& id, Split split) {
  split.created_at = state::unix_millis();
  return update_split(cluster, id, [&](state::TenantConfig& tenant, Split& stored) -> Status {
    if (stored.is_running() || tenant.shard_map.former_count() != split.former_shards)
      return fail(kObjectConflict, "another split of the project has begun", "Wait for it, or cancel it.");
    stored = split;
    return {};
  });
}

Status cancel_split(state::Cluster& cluster, const TenantId& id) {
  return update_split(cluster, id, [](state::TenantConfig& tenant, Split& split) -> Status {
    if (!split.is_running()) return fail(kObjectConflict, "no split of the project is running");
    if (tenant.shard_map.serving_count() > split.former_shards)
      return fail(kObjectConflict, "the split is committed, so it can no longer be canceled");
    split.is_canceling = true;
    return {};
  });
}

Status resume_unknown_split(state::Cluster& cluster, const TenantId& id, ShardMap map) {
  HELIUM_ASSIGN(const state::TenantConfig* tenant, clients::find_tenant(cluster.config, to_string(id)));
  return store_new_split(cluster, id,
                         {.status = SplitStatus::kRunning,
                          .former_shards = tenant->shard_map.former_count(),
                          .shards = map.count(),
                          .pageservers = clients::responding_pageservers_for_new_shards(cluster),
                          .has_begun = true});
}

Result<std::vector<TenantId>> tenants_with_running_splits(const state::Cluster& cluster) {
  HELIUM_ASSIGN(const std::vector<state::Document> running,
                cluster.state().records().select({.kind = kSplitKind, .label = kRunningSplitLabel}));
  std::vector<TenantId> tenants;
  for (const state::Document& each : running) {
    HELIUM_ASSIGN(tenants.emplace_back(), parse_tenant_id(each.id));
  }
  return tenants;
}

Status create_initial_shards(state::Cluster& cluster, const TenantId& id) {
  const state::TenantConfig* tenant = cluster.config.find_tenant(id);
  const uint32_t count = cluster.config.control.initial_shards;
  if (count == 1 || !cluster.object_store() || tenant == nullptr || tenant->timelines.size() != 1 ||
      !tenant->timelines.front().creation)
    return {};
  HELIUM_TRY(clients::create_empty_tenant(cluster.config, id));
  HELIUM_ASSIGN(const Split split, load_split(cluster, id));
  if (split.status == SplitStatus::kNone) {
    HELIUM_TRY(store_new_split(cluster, id,
                               {.status = SplitStatus::kRunning,
                                .shards = count,
                                .pageservers = clients::responding_pageservers_for_new_shards(cluster)}));
  }
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(30);
  for (int attempt = 0;; ++attempt) {
    const Result<bool> has_ended = advance_split(cluster, id);
    if (has_ended.value_or(false)) return {};
    if (std::chrono::steady_clock::now() >= deadline)
      return fail(ErrorCode::kTimeout, "could not create the shards of the project: " +
                                           (has_ended ? "they are not ready" : has_ended.error().message));
    std::this_thread::sleep_for(Backoff(Timeout(5), Timeout(200)).at(attempt));
  }
}

}  // namespace helium::control
