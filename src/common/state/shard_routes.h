// Builds the field "shard_routes", which tells a reader where the shards of a tenant are
// (docs/protocols/compute_spec.md).

#pragma once

#include "common/state/config.h"

namespace helium::state {

// Returns the shard's pageserver, and then the one that it is moving to, if any.
inline std::vector<PageserverConfig> owner_and_destination(const ClusterConfig& config, const ShardId& id) {
  std::vector<PageserverConfig> pageservers{config.pageserver_of(id)};
  if (const ShardConfig* shard = config.find_shard(id); shard != nullptr && shard->destination() != shard->pageserver)
    pageservers.push_back(config.find_pageserver(shard->destination()).value());
  return pageservers;
}

enum class RouteAddresses { kAdvertised, kDirect };

// Returns an object with only that field. It omits the shards of a split that is not committed yet.
inline nlohmann::json shard_routes_field(const ClusterConfig& config, const TenantId& tenant, RouteAddresses kind) {
  const TenantConfig* known = config.find_tenant(tenant);
  const ShardMap map = known != nullptr ? known->shard_map : ShardMap();
  nlohmann::json routes{{"stripe_blocks", map.stripe_blocks}};
  for (uint32_t number = 0; number < map.serving_count(); ++number) {
    const ShardId id = map.shard(tenant, number);
    std::vector<std::string> addresses;
    for (const PageserverConfig& each : owner_and_destination(config, id))
      addresses.push_back(
          to_string(kind == RouteAddresses::kDirect ? config.direct_address(each) : config.advertised_address(each)));
    routes["shards"].push_back({{"split", id.split}, {"pageservers", addresses}});
  }
  return {{"shard_routes", routes}};
}

}  // namespace helium::state
