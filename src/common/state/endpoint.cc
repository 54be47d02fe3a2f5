#include "common/state/endpoint.h"

#include <signal.h>

#include <nlohmann/json.hpp>

#include "common/base/text/fields.h"
#include "common/base/text/json.h"
#include "common/http/socket_address.h"
#include "common/wire/endpoint_sockets.h"
#include "common/state/shard_routes.h"
#include "common/state/source_endpoints.h"

namespace helium::state {
namespace {

namespace fs = std::filesystem;
using nlohmann::json;

// Lists the plain fields of an endpoint. An optional one is written only if it differs from its default.
void visit_endpoint_fields(auto& endpoint, const auto& required, const auto& optional) {
  required("name", endpoint.name);
  required("tenant_id", endpoint.tenant);
  required("timeline_id", endpoint.timeline);
  required("branch_name", endpoint.branch_name);
  required("pg_version", endpoint.pg_version);
  required("pg_port", endpoint.pg_port);
  required("http_port", endpoint.http_port);
  required("settings", endpoint.settings);
  if (endpoint.mode == EndpointMode::kStatic) required("lsn", endpoint.lsn);
  optional("backpressure", endpoint.backpressure);
  optional("cache_bytes", endpoint.cache_bytes);
  optional("temp_limit_bytes", endpoint.temp_limit_bytes);
  optional("node", endpoint.node);
  optional("trusts_proxy", endpoint.is_point_in_time);
  optional("branch_id", endpoint.branch_id);
  optional("service", endpoint.api_settings);
}

}  // namespace

HELIUM_REQUIRED_FIELDS(ApiSettings, label, created_at, updated_at, suspend_timeout_seconds, min_units, max_units,
                       is_disabled)

json pageserver_fields(const ClusterConfig& config, const Endpoint& endpoint) {
  json fields = shard_routes_field(config, endpoint.tenant, RouteAddresses::kAdvertised);
  if (endpoint.is_primary()) return fields;
  for (const PageserverConfig& pageserver : owner_and_destination(config, endpoint.tenant))
    fields["pageserver_apis"].push_back(to_string(config.http_address(pageserver)));
  return fields;
}

json stored_fields(const Endpoint& endpoint) {
  json out{{"wanted", endpoint.autostart && !endpoint.is_point_in_time ? "running" : "stopped"},
           {"ports", endpoint.has_fixed_ports ? "chosen" : "found"}};
  if (!endpoint.is_primary()) out["mode"] = mode_name(endpoint.mode);
  visit_endpoint_fields(endpoint, field_codec::Writer{out}, [&]<typename T>(const char* key, const T& value) {
    if (value != T()) out[key] = value;
  });
  return out;
}

std::string encode_endpoint(const Endpoint& endpoint, const ClusterConfig& config, const TimelineConfig& timeline,
                            const fs::path& pg_bin_dir, const ClusterIdentity& storage,
                            const std::vector<std::string>& peer_apis) {
  json out = stored_fields(endpoint);
  out["host"] = endpoint_host(config);
  out["safekeepers"] = config.as_members(timeline.members);
  out["generation"] = timeline.generation;
  out["pg_bin_dir"] = pg_bin_dir.string();
  if (endpoint.mode == EndpointMode::kStandby || endpoint.is_follower()) out["primary_apis"] = peer_apis;
  if (endpoint.is_primary() && !peer_apis.empty()) out["standby_apis"] = peer_apis;
  out.update(pageserver_fields(config, endpoint));
  if (const int64_t seconds = endpoint.api_settings.effective_suspend_timeout_seconds())
    out["suspend_timeout_seconds"] = seconds;
  if (storage.is_known()) {
    out["cluster_id"] = storage.id;
    out["cluster_folder"] = storage.dir;
  }
  return out.dump(2, ' ', false, json::error_handler_t::replace) + "\n";
}

Result<Endpoint> decode_endpoint(std::string_view text) {
  const json in = try_parse_json(text);
  if (!in.is_object()) return fail(ErrorCode::kCorrupt, "not a JSON object");
  try {
    Endpoint endpoint;
    HELIUM_ASSIGN(endpoint.mode, parse_endpoint_mode(in.value("mode", "primary")));
    visit_endpoint_fields(endpoint, field_codec::Reader{in, true}, field_codec::Reader{in, false});
    endpoint.autostart = in.value("wanted", "stopped") == "running";
    endpoint.has_fixed_ports = in.value("ports", "chosen") != "found";
    return endpoint;
  } catch (const std::exception& error) {
    return fail(ErrorCode::kCorrupt, error.what());
  }
}

const Endpoint* primary_among(const std::vector<Endpoint>& endpoints, const TimelineId& timeline) {
  const Endpoint* primary = nullptr;
  for (const Endpoint& each : endpoints) {
    if (each.timeline == timeline && each.is_primary() && !is_target_primary(each) &&
        (primary == nullptr || each.autostart))
      primary = &each;
  }
  return primary;
}

HostPort agent_address(const ClusterDir& cluster, const Endpoint& endpoint) {
  if (endpoint.http_port != 0) return {endpoint_host(cluster.config), endpoint.http_port};
  return http::socket_address(cluster.endpoint_files(endpoint.name).dir / wire::kAgentHttpSocket);
}

uint16_t socket_port(const Endpoint& endpoint) {
  return endpoint.pg_port != 0 ? endpoint.pg_port : wire::kSocketOnlyPort;
}

std::string postgres_address(const ClusterDir& cluster, const Endpoint& endpoint) {
  return endpoint.pg_port != 0 ? to_string(HostPort{endpoint_host(cluster.config), endpoint.pg_port}) : "-";
}

std::string_view to_string(ComputeState state) {
  switch (state) {
    case ComputeState::kStopped: return "stopped";
    case ComputeState::kStarting: return "starting";
    case ComputeState::kRunning: return "running";
    case ComputeState::kStopping: return "stopping";
    case ComputeState::kFailed: return "failed";
    case ComputeState::kUnresponsive: return "not answering";
    case ComputeState::kFenced: return "fenced";
  }
  return "unknown";
}

bool is_temporary(const Endpoint& endpoint) { return endpoint.is_point_in_time || is_rehearsal_id(endpoint.branch_id); }

}  // namespace helium::state
