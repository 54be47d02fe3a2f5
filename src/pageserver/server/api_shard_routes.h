// Tells a reader that the control plane does not notify, such as an export, where the shards of a tenant are.

#pragma once

#include "pageserver/server/api_support.h"

namespace helium::pageserver {

// A shard lists itself, and shard 0 appends the other serving shards.
inline Result<json> show_shard_routes(Tenants& tenants, const http::Request& request, const HostPort& page_service) {
  HELIUM_ASSIGN(const auto tenant, find_request_tenant(tenants, request));
  HELIUM_TRY(tenant->check_active());
  const json own{{"split", tenant->shard_id().split}, {"pageservers", json::array({to_string(page_service)})}};
  if (tenant->shard_id().number != 0) return own;
  HELIUM_ASSIGN(const ShardsStatus status, tenant->shards_status());
  const ShardCall call{"GET", "/shard_routes", nullptr, std::chrono::seconds(1)};
  HELIUM_ASSIGN(std::vector<json> shards, tenant->call_other_shards(status.map.serving_count(), call));
  shards.insert(shards.begin(), own);
  return json{{"shard_routes", {{"stripe_blocks", status.map.stripe_blocks}, {"shards", shards}}}};
}

inline void serve_shard_routes(http::Server& server, Tenants& tenants, const HostPort& page_service) {
  const auto show = [&tenants, page_service](const http::Request& request) {
    return json_response(show_shard_routes(tenants, request, page_service));
  };
  server.route("GET", "/v1/tenant/:tenant_id/shard_routes", show, auth::Action::kCallShard);
}

}  // namespace helium::pageserver
