#include "control/clients/secondaries.h"

#include "control/clients/storage_api.h"

namespace helium::clients {
namespace {

// These requests never wait for the object store.
constexpr Timeout kSecondaryTimeout = std::chrono::seconds(5);

Status send_secondary_order(const state::ClusterConfig& config, uint64_t pageserver, std::string_view method,
                            const std::string& path) {
  return without_value(call_pageserver(config, pageserver, method, path, nullptr, kSecondaryTimeout));
}

}  // namespace

Result<PageserverSecondaries> list_secondaries(const state::ClusterConfig& config, uint64_t pageserver) {
  HELIUM_ASSIGN(const nlohmann::json response,
                call_pageserver(config, pageserver, "GET", "/v1/secondary", nullptr, kSecondaryTimeout));
  PageserverSecondaries list;
  try {
    response.at("secondaries").get_to(list.secondaries);
    for (const nlohmann::json& item : response.at("heat_maps")) {
      HELIUM_ASSIGN(list.heat_maps.emplace_back(), parse_shard_id(item.get<std::string>()));
    }
  } catch (const nlohmann::json::exception& error) {
    return fail(ErrorCode::kInvalid, std::string("invalid list of secondaries: ") + error.what());
  }
  return list;
}

Status add_secondary(const state::ClusterConfig& config, uint64_t pageserver, const ShardId& shard) {
  return send_secondary_order(config, pageserver, "PUT", tenant_path(shard) + "/secondary");
}

Status remove_secondary(const state::ClusterConfig& config, uint64_t pageserver, const ShardId& shard) {
  return send_secondary_order(config, pageserver, "DELETE", tenant_path(shard) + "/secondary");
}

Status set_heat_map_uploads(const state::ClusterConfig& config, uint64_t pageserver, const ShardId& shard,
                            bool is_enabled) {
  return send_secondary_order(config, pageserver, is_enabled ? "PUT" : "DELETE", tenant_path(shard) + "/heat_map");
}

}  // namespace helium::clients
