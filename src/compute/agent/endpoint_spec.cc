#include "compute/agent/endpoint_spec.h"

#include <fmt/format.h>

#include <algorithm>
#include <cctype>
#include <set>

#include "common/base/pg_version.h"
#include "common/wire/json_reader.h"
#include "common/wire/endpoint_sockets.h"
#include "common/http/socket_address.h"
#include "common/base/text/json.h"

namespace helium::agent {
namespace {

using nlohmann::json;

std::unexpected<Error> field_error(std::string_view field, std::string_view problem) {
  return fail(ErrorCode::kInvalid, fmt::format("endpoint.json: \"{}\" {}", field, problem));
}

template <typename T>
Result<T> spec_field(const json& object, const char* field) {
  Result<T> value = wire::json_field<T>(object, field);
  if (!value) return fail(std::move(value).error().context("endpoint.json"));
  return value;
}

Result<std::string> text_field(const json& object, const char* field) { return spec_field<std::string>(object, field); }

std::string text_field_or(const json& object, const char* field, std::string fallback) {
  return text_field(object, field).value_or(std::move(fallback));
}

Result<uint64_t> number_field(const json& object, const char* field, uint64_t min, uint64_t max) {
  HELIUM_ASSIGN(const uint64_t value, spec_field<uint64_t>(object, field));
  if (value < min || value > max) return field_error(field, fmt::format("must be between {} and {}", min, max));
  return value;
}

Result<uint16_t> port_field(const json& object, const char* field) {
  HELIUM_ASSIGN(const uint64_t port, number_field(object, field, 1, 65535));
  return static_cast<uint16_t>(port);
}

Result<std::vector<SafekeeperAddress>> parse_safekeepers(const json& object) {
  const auto it = object.find("safekeepers");
  if (it == object.end() || !it->is_array() || it->empty())
    return field_error("safekeepers", "must be a non-empty list");
  std::vector<SafekeeperAddress> list;
  std::set<uint64_t> ids;
  for (const json& member : *it) {
    if (!member.is_object()) return field_error("safekeepers", "must be a list of objects");
    SafekeeperAddress address;
    HELIUM_ASSIGN(address.id, number_field(member, "id", 1, UINT64_MAX));
    const std::string host = text_field_or(member, "host", "127.0.0.1");
    HELIUM_ASSIGN(const uint16_t pg_port, port_field(member, "pg_port"));
    address.wal = HostPort{host, pg_port};
    if (member.contains("http_port")) {
      HELIUM_ASSIGN(const uint16_t http_port, port_field(member, "http_port"));
      address.http = HostPort{host, http_port};
    }
    if (!ids.insert(address.id).second)
      return field_error("safekeepers", fmt::format("lists safekeeper {} twice", address.id));
    list.push_back(std::move(address));
  }
  return list;
}

// Values may be written as JSON numbers and booleans too: {"fsync": true, "work_mem": 4096}.
Result<std::map<std::string, std::string>> parse_settings(const json& object) {
  std::map<std::string, std::string> settings;
  const auto it = object.find(object.contains("effective_settings") ? "effective_settings" : "settings");
  if (it == object.end() || it->is_null()) return settings;
  if (!it->is_object()) return field_error("settings", "must be an object of names and values");
  for (const auto& [name, value] : it->items()) {
    std::string lower = name;
    std::ranges::transform(lower, lower.begin(), [](unsigned char c) { return std::tolower(c); });
    if (value.is_string()) {
      settings[lower] = value.get<std::string>();
    } else if (value.is_boolean()) {
      settings[lower] = value.get<bool>() ? "on" : "off";
    } else if (value.is_number()) {
      settings[lower] = value.dump();
    } else {
      return field_error("settings", fmt::format("has a value for {} that is not a string, number or boolean", name));
    }
  }
  return settings;
}

Result<std::vector<HostPort>> address_list(const json& object, const char* field) {
  const json list = object.is_object() ? object.value(field, json::array()) : json();
  if (!list.is_array()) return field_error(field, "must be a list of host:port");
  std::vector<HostPort> addresses;
  for (const json& each : list) {
    if (!each.is_string()) return field_error(field, "must be a list of host:port");
    HELIUM_ASSIGN(addresses.emplace_back(), parse_host_port(each.get<std::string>()));
  }
  return addresses;
}

Status read_mode(const json& object, EndpointSpec& spec) {
  HELIUM_ASSIGN(spec.standby_apis, address_list(object, "standby_apis"));
  if (!object.contains("mode")) return {};
  HELIUM_ASSIGN(const std::string mode, text_field(object, "mode"));
  HELIUM_ASSIGN(spec.mode, parse_endpoint_mode(mode));
  if (spec.mode == EndpointMode::kPrimary) return {};
  HELIUM_ASSIGN(spec.pageserver_apis, address_list(object, "pageserver_apis"));
  if (spec.pageserver_apis.empty()) return field_error("pageserver_apis", "is missing");
  HELIUM_ASSIGN(spec.primary_apis, address_list(object, "primary_apis"));
  if (spec.mode != EndpointMode::kStatic) return {};
  HELIUM_ASSIGN(const std::string lsn, text_field(object, "lsn"));
  HELIUM_ASSIGN(spec.lsn, parse_lsn(lsn));
  return {};
}

Status read_lag_limits(const json& object, ByLag<LagLimit>& limits) {
  const json limits_json = object.value("backpressure", json::object());
  if (!limits_json.is_object()) return field_error("backpressure", "must be an object that maps lag names to limits");
  for (const auto& [name, value] : limits_json.items())
    HELIUM_TRY(set_lag_limit(limits, name, value.is_string() ? value.get<std::string>() : value.dump()));
  return {};
}

Status read_owner_rights(const json& object, EndpointSpec& spec) {
  const json extensions = object.value("extensions", json::array()),
             rights = object.value("owner_rights", json::object());
  if (!extensions.is_array() || !std::ranges::all_of(extensions, [](const json& each) { return each.is_string(); }))
    return field_error("extensions", "must be a list of names");
  if (!rights.is_object()) return field_error("owner_rights", "must be an object");
  extensions.get_to(spec.extensions);
  const auto flag = [&](const char* name) { return rights.value(name, json()) == true; };
  spec.owner_rights = {flag("applies_at_start"), flag("adopts_first_owner"), flag("replication"), flag("superuser")};
  return {};
}

Result<double> seconds_field(const json& object, const char* field) {
  const auto it = object.find(field);
  if (it == object.end() || !it->is_number() || it->get<double>() < 0)
    return field_error(field, "must be a non-negative number");
  return it->get<double>();
}

}  // namespace

Result<double> parse_suspend_timeout(std::string_view text) { return seconds_field(try_parse_json(text), "seconds"); }

Result<std::vector<HostPort>> parse_addresses(std::string_view text, const char* field) {
  return address_list(try_parse_json(text), field);
}

Result<EndpointSpec> parse_endpoint_spec(std::string_view text) {
  HELIUM_ASSIGN(const json object, wire::parse_json_object(text, "endpoint.json"));

  EndpointSpec spec;
  spec.cluster = {text_field_or(object, "cluster_id", ""), text_field_or(object, "cluster_folder", "")};
  HELIUM_ASSIGN(spec.name, text_field(object, "name"));
  HELIUM_ASSIGN(const std::string tenant, text_field(object, "tenant_id"));
  HELIUM_ASSIGN(const std::string timeline, text_field(object, "timeline_id"));
  HELIUM_ASSIGN(spec.timeline.tenant, parse_tenant_id(tenant));
  HELIUM_ASSIGN(spec.timeline.timeline, parse_timeline_id(timeline));
  spec.branch_name = text_field_or(object, "branch_name", "");
  HELIUM_TRY(read_mode(object, spec));
  HELIUM_ASSIGN(const uint64_t version, number_field(object, "pg_version", kOldestPgVersion, kNewestPgVersion));
  spec.pg_version = static_cast<int>(version);
  const std::string host = text_field_or(object, "host", "127.0.0.1");
  HELIUM_ASSIGN(const uint64_t pg_port, number_field(object, "pg_port", 0, 65535));
  HELIUM_ASSIGN(const uint64_t http_port, number_field(object, "http_port", 0, 65535));
  spec.host = host;
  spec.pg_address = pg_port != 0 ? HostPort{host, static_cast<uint16_t>(pg_port)} : HostPort{"", wire::kSocketOnlyPort};
  spec.http_address =
      http_port != 0 ? HostPort{host, static_cast<uint16_t>(http_port)} : http::socket_address(wire::kAgentHttpSocket);
  HELIUM_ASSIGN(spec.shard_routes, parse_shard_routes(text));
  HELIUM_TRY(read_lag_limits(object, spec.lag_limits));
  if (object.contains("cache_bytes")) {
    HELIUM_ASSIGN(spec.cache_bytes, number_field(object, "cache_bytes", 1 << 20, INT64_MAX));
  }
  if (object.contains("suspend_timeout_seconds")) {
    HELIUM_ASSIGN(spec.suspend_timeout_seconds, seconds_field(object, "suspend_timeout_seconds"));
  }
  spec.trusts_proxy = spec.mode == EndpointMode::kStatic && object.value("trusts_proxy", json()) == true;
  HELIUM_ASSIGN(spec.safekeepers, parse_safekeepers(object));
  if (object.contains("generation")) {
    HELIUM_ASSIGN(const uint64_t generation, number_field(object, "generation", 0, UINT32_MAX));
    spec.generation = static_cast<uint32_t>(generation);
  }
  HELIUM_ASSIGN(spec.pg_bin_dir, text_field(object, "pg_bin_dir"));
  if (spec.pg_bin_dir.empty() || spec.pg_bin_dir[0] != '/')
    return field_error("pg_bin_dir", "must be an absolute path");
  HELIUM_ASSIGN(spec.settings, parse_settings(object));
  HELIUM_TRY(read_owner_rights(object, spec));
  spec.will_clear_secrets = object.value("will_clear_secrets", json()) == true;
  if (const json adoption = object.value("adoption", json());
      adoption.is_object() && spec.mode == EndpointMode::kPrimary)
    spec.adoption = {adoption.value("is_cutover", json()) == true, adoption.value("needs_reindex", json()) == true};
  spec.egress = text_field_or(object, "egress", spec.egress);
  return spec;
}

}  // namespace helium::agent
