#include "control/clients/shard_overview.h"

#include <algorithm>

namespace helium::clients {

nlohmann::json ShardOverview::public_fields() const {
  const auto size = [&](uint64_t ShardStatus::* field) {
    return status ? nlohmann::json((*status).*field) : nlohmann::json();
  };
  return {{"number", number},
          {"state", enum_name(state)},
          {"physical_bytes", size(&ShardStatus::physical_bytes)},
          {"unfiltered_bytes", size(&ShardStatus::unfiltered_bytes)},
          {"lag_bytes", size(&ShardStatus::lag_bytes)}};
}

std::vector<ShardOverview> summarize_shards(const state::TenantConfig& tenant, const std::vector<ShardStatus>& reported,
                                            const std::map<uint64_t, bool>& pageservers_up) {
  using enum ShardState;
  std::vector<ShardOverview> shards;
  for (const ShardId& id : tenant.shard_ids()) {
    auto& [number, state, status] = shards.emplace_back(ShardOverview{id.number});
    const auto found = std::ranges::find(reported, id, &ShardStatus::id);
    if (found != reported.end() &&
        (found->missing_timelines == 0 || found->physical_bytes > 0 || !found->error.empty()))
      status = *found;
    if (!pageservers_up.at(tenant.shards[number].pageserver))
      state = kUnavailable;
    else if (number >= tenant.shard_map.serving_count())
      state = status && status->missing_timelines == 0 && status->unfiltered_bytes == 0 && status->error.empty()
                  ? kCopied
                  : kCopying;
    else if (tenant.shards[number].moving_to)
      state = kMoving;
    else if (status)
      state = status->error.empty() ? kServing : kDelayed;
  }
  return shards;
}

std::vector<ShardOverview> fetch_shard_overview(const state::ClusterConfig& config, const state::TenantConfig& tenant,
                                                std::map<uint64_t, bool> pageservers_up) {
  for (const state::ShardConfig& shard : tenant.shards) {
    if (!pageservers_up.contains(shard.pageserver))
      pageservers_up[shard.pageserver] = check_pageserver(config, shard.pageserver).has_value();
  }
  TenantShards reported;
  if (pageservers_up.at(tenant.shards[0].pageserver)) reported = get_shards(config, tenant.id).value_or(TenantShards());
  return summarize_shards(tenant, reported.shards, pageservers_up);
}

}  // namespace helium::clients
