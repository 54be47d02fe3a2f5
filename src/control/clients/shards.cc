#include "control/clients/shards.h"

#include <algorithm>

namespace helium::clients {
namespace {

// An order writes one small object. The timeout is short, so that a split soon continues after a failover of shard 0.
constexpr Timeout kSplitOrderTimeout = std::chrono::seconds(15);

Result<TenantShards> decode_shards(const Result<nlohmann::json>& response) {
  HELIUM_ASSIGN(TenantShards shards, decode_response<TenantShards>(response, {"map"}));
  HELIUM_TRY(shards.map.check());
  return shards;
}

}  // namespace

Result<TenantShards> get_shards(const state::ClusterConfig& config, const TenantId& tenant, Timeout timeout) {
  return decode_shards(call_pageserver(config, "GET", tenant_path(tenant) + "/shards", nullptr, timeout));
}

Result<TenantShards> begin_split(const state::ClusterConfig& config, const TenantId& tenant, const ShardMap& map,
                                 uint32_t count) {
  nlohmann::json body{{"epoch", map.epoch}, {"shards", count}};
  if (map.count() == 1) body["stripe_blocks"] = config.control.stripe_blocks;
  return decode_shards(call_pageserver(config, "POST", tenant_path(tenant) + "/split", body, kSplitOrderTimeout));
}

Result<TenantShards> send_split_order(const state::ClusterConfig& config, const TenantId& tenant, SplitOrder order,
                                      uint32_t epoch) {
  return decode_shards(call_pageserver(config, "POST", tenant_path(tenant) + "/split/" + enum_name(order),
                                       {{"epoch", epoch}}, kSplitOrderTimeout));
}

void remove_deleted_shards(const state::ClusterConfig& config, const state::TenantConfig& tenant,
                           uint32_t first_number) {
  std::map<uint64_t, std::set<uint32_t>> numbers_by_pageserver;
  for (uint32_t number = first_number; number < tenant.shards.size(); ++number) {
    const state::ShardConfig& shard = tenant.shards[number];
    std::set<uint64_t> pageservers = shard.left_at;
    if (number != 0) pageservers.insert({shard.pageserver, shard.destination()});
    for (const uint64_t each : pageservers) numbers_by_pageserver[each].insert(number);
  }
  for (const auto& [pageserver, numbers] : numbers_by_pageserver) {
    for (const uint32_t number : numbers) {
      if (!check_pageserver(config, pageserver)) break;
      (void)call_pageserver(config, pageserver, "DELETE", tenant_path(tenant.shard_map.shard(tenant.id, number)));
    }
  }
}

void set_shard_map(state::TenantConfig& tenant, const ShardMap& map, const std::vector<uint64_t>& pageservers) {
  CHECK(!pageservers.empty());
  std::vector<state::ShardConfig>& shards = tenant.shards;
  shards.resize(std::ranges::mismatch(map.splits, tenant.shard_map.splits).in1 - map.splits.begin());
  const auto shards_on = [&](uint64_t id) { return std::ranges::count(shards, id, &state::ShardConfig::destination); };
  // The high half of an assignment number counts the restores of the cluster.
  const uint64_t assignment = shards.at(0).assignment >> 32 << 32;
  while (shards.size() < map.count())
    shards.push_back({.pageserver = std::ranges::min(pageservers, {}, shards_on), .assignment = assignment});
  tenant.shard_map = map;
}

}  // namespace helium::clients
