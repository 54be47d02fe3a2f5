#include "control/restore/shard_recovery.h"

#include <ranges>
#include <thread>

#include "common/base/output.h"
#include "common/object_store/read_only_store.h"
#include "common/state/notice.h"
#include "control/clients/assignment.h"
#include "control/clients/shards.h"
#include "control/clients/timelines.h"

namespace helium::restore {
namespace {

// A shard that lacks a timeline counts as stuck if its status stays the same for this long.
constexpr auto kShardStallTimeout = std::chrono::seconds(60);

Status adopt_shard_map(state::Cluster& cluster, const TenantId& id, const ShardMap& map) {
  if (std::as_const(cluster.config).find_tenant(id)->shard_map == map) return {};
  return cluster.update(id, [&](state::ClusterConfig& config) -> Status {
    const std::vector<uint64_t> pageservers = config.pageservers_by_shard_count();
    clients::set_shard_map(*config.find_tenant(id), map, pageservers);
    return {};
  });
}

Status end_running_split(state::Cluster& cluster, const TenantId& id) {
  HELIUM_ASSIGN(const clients::TenantShards before, clients::get_shards(cluster.config, id, clients::kCreateTimeout));
  if (before.map.phase == SplitPhase::kNone) return adopt_shard_map(cluster, id, before.map);
  const bool is_committed = before.map.phase == SplitPhase::kSwitching;
  print_progress("{} the split of project {} into {} shards", is_committed ? "Finishing" : "Canceling",
                 clients::project_label(cluster.config, id), before.map.count());
  HELIUM_ASSIGN(const clients::TenantShards after,
                clients::send_split_order(cluster.config, id,
                                          is_committed ? clients::SplitOrder::kFinish : clients::SplitOrder::kCancel,
                                          before.map.epoch));
  clients::remove_deleted_shards(cluster.config, *cluster.config.find_tenant(id), after.map.count());
  return adopt_shard_map(cluster, id, after.map);
}

Status wait_for_missing_timelines(const state::ClusterConfig& config, const TenantId& id) {
  const state::WaitNotice notice(
      fmt::format("the shards of project {} to get all branches", clients::project_label(config, id)));
  nlohmann::json last_status;
  auto last_change = std::chrono::steady_clock::now();
  for (;; std::this_thread::sleep_for(std::chrono::milliseconds(50))) {
    HELIUM_TRY(state::check_not_interrupted());
    HELIUM_ASSIGN(const clients::TenantShards status, clients::get_shards(config, id, clients::kCreateTimeout));
    const auto lacking =
        std::ranges::find_if(status.shards, [](const auto& each) { return each.missing_timelines > 0; });
    if (lacking == status.shards.end()) return {};
    if (const nlohmann::json now = *lacking; std::exchange(last_status, now) != now)
      last_change = std::chrono::steady_clock::now();
    if (std::chrono::steady_clock::now() - last_change > kShardStallTimeout)
      return fail(ErrorCode::kCorrupt, fmt::format("shard {} lacks a timeline: {}", lacking->id.number, lacking->error),
                  "Run this command again. If the shard is lost, --skip-damaged restores the other projects.");
  }
}

}  // namespace

Status attach_stored_shards(state::Cluster& cluster, TenantId id) {
  HELIUM_ASSIGN(const auto store, open_read_only_store(cluster.object_store().value()));
  HELIUM_ASSIGN(const ShardMap map, read_shard_map(*store, id));
  HELIUM_TRY(adopt_shard_map(cluster, id, map));
  // Shard 0 comes last, because it contacts the addresses in the others' claims. In a copy of the store, those belong
  // to the original cluster until then.
  for (const uint32_t number : std::views::iota(0u, map.count()) | std::views::reverse) {
    const ShardId shard = map.shard(id, number);
    HELIUM_TRY(clients::attach_shard(cluster, shard, cluster.config.pageserver_of(shard).id));
  }
  HELIUM_TRY(end_running_split(cluster, id));
  return map.count() == 1 ? Status() : wait_for_missing_timelines(cluster.config, id);
}

}  // namespace helium::restore
