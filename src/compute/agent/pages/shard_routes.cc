#include "compute/agent/pages/shard_routes.h"

#include "common/base/text/json.h"
#include "common/wire/json_reader.h"

namespace helium::agent {
namespace {

Result<ShardRoutes> read_shard_routes(const nlohmann::json& object) try {
  const nlohmann::json& fields = object.at("shard_routes");
  ShardRoutes routes;
  HELIUM_ASSIGN(routes.stripe_blocks, wire::json_field<uint32_t>(fields, "stripe_blocks"));
  for (const nlohmann::json& each : fields.at("shards")) {
    ShardRoutes::Shard& shard = routes.shards.emplace_back();
    HELIUM_ASSIGN(shard.split, wire::json_field<uint32_t>(each, "split"));
    for (const nlohmann::json& address : each.at("pageservers")) {
      HELIUM_ASSIGN(shard.pageservers.emplace_back(), parse_host_port(address.get<std::string>()));
    }
    if (shard.pageservers.empty()) return fail(ErrorCode::kInvalid, "a shard has no pageserver");
  }
  if (!pg::is_valid_shard_count(routes.shards.size()) || routes.stripe_blocks == 0)
    return fail(ErrorCode::kInvalid, "the number of shards or the size of a stripe is invalid");
  return routes;
} catch (const nlohmann::json::exception& error) {
  return fail(ErrorCode::kInvalid, error.what());
}

}  // namespace

Result<ShardRoutes> parse_shard_routes(std::string_view text) {
  Result<ShardRoutes> routes = read_shard_routes(try_parse_json(text));
  if (!routes) return fail(std::move(routes).error().context("field 'shard_routes'"));
  return routes;
}

Status ShardRoutes::update(const ShardRoutes& newer) {
  if (newer.shards.size() < shards.size()) return {};
  bool is_consistent = shards.size() == 1 || newer.stripe_blocks == stripe_blocks;
  for (size_t number = 0; number < shards.size(); ++number)
    is_consistent &= newer.shards[number].split == shards[number].split;
  if (!is_consistent) return fail(ErrorCode::kInvalid, "the routes name other shards than those that are in use");
  *this = newer;
  return {};
}

}  // namespace helium::agent
