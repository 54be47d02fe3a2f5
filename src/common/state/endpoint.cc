#include "common/state/endpoint.h"

#include <signal.h>

#include <nlohmann/json.hpp>
#include <string>

#include "common/base/text/fields.h"
#include "common/base/text/json.h"
#include "common/http/socket_address.h"
#include "common/wire/endpoint_sockets.h"

namespace helium::state {
namespace {

namespace fs = std::filesystem;
using nlohmann::json;

}  // namespace

HELIUM_REQUIRED_FIELDS(ApiSettings, label, created_at, updated_at, suspend_timeout_seconds, min_units, max_units,
                       is_disabled)

json pageserver_fields(const ClusterConfig& config, const Endpoint& endpoint) {
  json fields;
  const auto add = [&](const char* field, const PageserverConfig& pageserver) {
    fields[field] = to_string(config.advertised_address(pageserver));
    if (!endpoint.is_primary()) fields["pageserver_apis"].push_back(to_string(config.http_address(pageserver)));
  };
  add("pageserver", config.pageserver_of(endpoint.tenant));
  const TenantConfig* tenant = config.find_tenant(endpoint.tenant);
  if (tenant && tenant->moving_to && tenant->moving_to != tenant->pageserver)
    add("next_pageserver", *config.find_pageserver(*tenant->moving_to));
  return fields;
}

std::string encode_endpoint(const Endpoint& endpoint, const ClusterConfig& config, const TimelineConfig& timeline,
                            const fs::path& pg_bin_dir, const ClusterIdentity& storage,
                            const std::vector<std::string>& peer_apis) {
  json safekeepers = json::array();
  for (const uint64_t id : timeline.members) {
    if (const SafekeeperConfig* member = config.find_safekeeper(id)) {
      const SafekeeperAddress address = config.advertised_address(*member);
      safekeepers.push_back(
          {{"id", id}, {"host", address.host}, {"pg_port", address.pg_port}, {"http_port", address.http_port}});
    }
  }
  json out{{"name", endpoint.name},
           {"tenant_id", to_string(endpoint.tenant)},
           {"timeline_id", to_string(endpoint.timeline)},
           {"branch_name", endpoint.branch_name},
           {"pg_version", endpoint.pg_version},
           {"host", endpoint_host(config)},
           {"pg_port", endpoint.pg_port},
           {"http_port", endpoint.http_port},
           {"safekeepers", std::move(safekeepers)},
           {"generation", timeline.generation},
           {"pg_bin_dir", pg_bin_dir.string()},
           {"settings", endpoint.settings},
           {"wanted", endpoint.autostart ? "running" : "stopped"},
           {"ports", endpoint.has_fixed_ports ? "chosen" : "found"}};
  if (!endpoint.is_primary()) out["mode"] = mode_name(endpoint.mode);
  if (endpoint.mode == EndpointMode::kStatic) out["lsn"] = to_string(endpoint.lsn);
  if (endpoint.mode == EndpointMode::kStandby) out["primary_apis"] = peer_apis;
  if (endpoint.is_primary() && !peer_apis.empty()) out["standby_apis"] = peer_apis;
  out.update(pageserver_fields(config, endpoint));
  if (!endpoint.backpressure.empty()) out["backpressure"] = endpoint.backpressure;
  if (endpoint.cache_bytes != 0) out["cache_bytes"] = endpoint.cache_bytes;
  if (endpoint.temp_limit_bytes != 0) out["temp_limit_bytes"] = endpoint.temp_limit_bytes;
  if (endpoint.node != 0) out["node"] = endpoint.node;
  if (endpoint.is_point_in_time) out.update({{"trusts_proxy", true}, {"wanted", "stopped"}});
  if (!endpoint.branch_id.empty()) out["branch_id"] = endpoint.branch_id;
  if (endpoint.api_settings != ApiSettings()) out["service"] = endpoint.api_settings;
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
    endpoint.name = in.at("name").get<std::string>();
    HELIUM_ASSIGN(endpoint.tenant, parse_tenant_id(in.at("tenant_id").get<std::string>()));
    HELIUM_ASSIGN(endpoint.timeline, parse_timeline_id(in.at("timeline_id").get<std::string>()));
    endpoint.branch_name = in.at("branch_name").get<std::string>();
    HELIUM_ASSIGN(endpoint.mode, parse_endpoint_mode(in.value("mode", "primary")));
    if (endpoint.mode == EndpointMode::kStatic) {
      HELIUM_ASSIGN(endpoint.lsn, parse_lsn(in.at("lsn").get<std::string>()));
    }
    endpoint.pg_version = in.at("pg_version").get<int>();
    endpoint.pg_port = in.at("pg_port").get<uint16_t>();
    endpoint.http_port = in.at("http_port").get<uint16_t>();
    endpoint.settings = in.at("settings").get<std::map<std::string, std::string>>();
    endpoint.backpressure = in.value("backpressure", endpoint.backpressure);
    endpoint.cache_bytes = in.value("cache_bytes", uint64_t{0});
    endpoint.temp_limit_bytes = in.value("temp_limit_bytes", uint64_t{0});
    endpoint.node = in.value("node", NodeId{0});
    endpoint.branch_id = in.value("branch_id", "");
    endpoint.is_point_in_time = in.value("trusts_proxy", false);
    endpoint.api_settings = in.value("service", ApiSettings());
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
    if (each.timeline == timeline && each.is_primary() && (primary == nullptr || each.autostart)) primary = &each;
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
