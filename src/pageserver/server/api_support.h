// Helpers shared by the management API routes: JSON requests and responses, and ids in request paths.

#pragma once

#include <nlohmann/json.hpp>

#include "common/http/server.h"
#include "common/wire/json_reader.h"
#include "pageserver/format.h"
#include "pageserver/tenant/tenants.h"

namespace helium::pageserver {

using nlohmann::json;

inline http::Response json_response(int status, const json& body) {
  return {status, body.dump(-1, ' ', false, json::error_handler_t::replace), "application/json"};
}

inline http::Response json_response(Result<json> body, int status = 200) {
  if (body) return json_response(status, *body);
  // The tenant is unavailable on this pageserver until it is attached again.
  if (body.error().code == ErrorCode::kFenced) body.error().code = ErrorCode::kUnavailable;
  return http::error_response(body.error());
}

inline Result<json> parse_body(const http::Request& request) { return wire::parse_json_object(request.body); }

inline Result<std::string> string_field(const json& body, const char* name) {
  return wire::json_field<std::string>(body, name);
}

inline Result<TenantTimelineId> parse_path_ids(const http::Request& request) {
  TenantTimelineId id;
  HELIUM_ASSIGN(id.tenant, parse_tenant_id(request.params.at("tenant_id")));
  HELIUM_ASSIGN(id.timeline, parse_timeline_id(request.params.at("timeline_id")));
  return id;
}

// The following functions are for the routes that every shard serves. Those that use parse_path_ids() are only for
// shard 0.
Result<ShardId> parse_path_shard(const http::Request& request);
Result<std::shared_ptr<Tenant>> find_request_tenant(Tenants& tenants, const http::Request& request);
Result<std::shared_ptr<Timeline>> find_request_timeline(Tenants& tenants, const http::Request& request);
// On shard 0, sends the same request to the other shards that store its timeline, and returns their responses.
Result<std::vector<json>> forward_to_other_shards(Tenants& tenants, const http::Request& request,
                                                  Timeout timeout = std::chrono::hours(6));

void add_shard_routes(http::Server& server, Tenants& tenants);   // Defined in api_shards.cc, like the functions above.
void add_engine_routes(http::Server& server, Tenants& tenants);  // Defined in api_engine.cc.
void add_change_routes(http::Server& server, Tenants& tenants);  // Defined in api_changes.cc.
void add_secondary_routes(http::Server& server, Tenants& tenants);  // Defined in api_secondary.cc.

}  // namespace helium::pageserver
