#include "control/controller/split_rules.h"

#include "common/base/quantity.h"
#include "common/state/release.h"

namespace helium::controller {

Status check_shard_count(uint32_t current, int64_t requested) {
  if (!pg::is_valid_shard_count(static_cast<uint64_t>(requested)))
    return fail(kInvalidRequest, fmt::format("a project cannot have {} shards", requested), "Choose 2, 4, 8 or 16.");
  if (requested > current) return {};
  return fail(kNotAllowed, fmt::format("the project already has {} shard{}", current, current == 1 ? "" : "s"),
              "A split can only raise the number of shards.");
}

Status check_one_release(const state::ClusterConfig& config, const nodes::RecentReports& reports) {
  const uint32_t own = state::own_release().cluster_version;
  const auto is_current = [&](uint32_t version) { return version == 0 || version == own; };  // One machine stores 0.
  if (is_current(config.cluster_version) &&
      std::ranges::all_of(reports, [&](const auto& each) { return is_current(each.second.cluster_version); }))
    return {};
  return fail(kNotAllowed, "a project cannot be split during an upgrade of Helium",
              "Upgrade all nodes, and run 'helium cluster finalize'.");
}

Status check_space_for_split(const state::ClusterConfig& config, state::TenantConfig tenant,
                             const control::Split& split, uint64_t total_bytes, const SpaceForSplit& space) {
  const auto check = [](const std::string& disk, uint64_t needed, uint64_t available, const char* hint) -> Status {
    if (needed <= available) return {};
    return fail(kNotAllowed,
                fmt::format("there is too little space for the split: {} needs {}, and has {} free above its reserve",
                            disk, format_size(needed), format_size(available)),
                hint);
  };
  const uint64_t shard_bytes = total_bytes / split.shards;
  HELIUM_TRY(check("the object store", shard_bytes * (split.shards - split.former_shards),
                   space.store.value_or(UINT64_MAX), "Free some space on its disk."));
  ShardMap map = tenant.shard_map;
  map.splits.resize(split.shards, map.epoch + 1);
  clients::set_shard_map(tenant, map, split.pageservers);
  const auto new_shards = std::span(tenant.shards).subspan(split.former_shards);
  std::map<state::NodeId, uint64_t> needed;
  for (const state::PageserverConfig& each : config.pageservers) {
    const uint64_t bytes = shard_bytes * std::ranges::count(new_shards, each.id, &state::ShardConfig::pageserver);
    const uint64_t budget = parse_size(each.disk_budget).value_or(0);
    needed[each.node] += budget == 0 ? bytes : std::min(bytes, budget);
    if (!space.nodes.contains(each.node)) continue;
    HELIUM_TRY(check("the disk of " + config.pageserver_name(each.id), needed[each.node], space.nodes.at(each.node),
                     "Free some space, add a node, or limit the pageservers' disks with the setting disk-budget."));
  }
  return {};
}

bool is_automatic_split_due(const clients::TenantShards& shards, uint64_t limit_bytes, const control::Split& latest,
                            state::UnixMillis now) {
  using enum control::SplitStatus;
  constexpr state::UnixMillis kHourMs = 3'600'000;
  const state::UnixMillis delay_ms = latest.status == kCanceled ? 24 * kHourMs : latest.status == kFailed ? kHourMs : 0;
  if (limit_bytes == 0 || latest.is_running() || shards.map.count() == pg::kShardsMax ||
      now < latest.ended_at + delay_ms)
    return false;
  // For a while after a split, the former shards still have the blocks that they have given away.
  uint64_t bytes = 0;
  for (const clients::ShardStatus& each : shards.shards)
    bytes += each.physical_bytes - std::min(each.physical_bytes, each.unfiltered_bytes);
  return bytes / shards.map.count() > limit_bytes;
}

}  // namespace helium::controller
