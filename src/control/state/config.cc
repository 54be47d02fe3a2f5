#include "control/state/config.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <map>

#include "common/base/format_version.h"
#include "common/base/quantity.h"
#include "control/state/names.h"
#include "control/state/release.h"
#include "control/state/releases/unknown_fields.h"
#include "common/base/text/json.h"

namespace helium::state {

NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(FrontPorts, port, http_port, host, are_chosen)
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE_WITH_DEFAULT(ControlConfig, listen, recovery_seconds, projects_max, branches_max,
                                                endpoints_max, allow_plain_http, replaces_safekeepers, jwks_networks,
                                                webhook_networks)
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE_WITH_DEFAULT(ProxyConfig, listen, domain, tls_cert, tls_key, allow_superusers,
                                                https_port, load_balancers, local_networks, public_address)
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE_WITH_DEFAULT(IsolationConfig, enabled, disk_bytes, lag_limit_bytes)
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE_WITH_DEFAULT(PostgresDefaults, settings, extensions, superuser)
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE_WITH_DEFAULT(ComputeLimitsConfig, enabled, cgroup, memory_bytes, units_max,
                                                frozen_seconds)

namespace {

using nlohmann::json;

// Reports malformed text within this file. It is an exception because the JSON library also throws. decode_config()
// catches both.
struct MalformedConfig : std::runtime_error {
  using std::runtime_error::runtime_error;
};

// Decodes the optional field "advertised": {"host": …, "port": …}.
std::optional<HostPort> decode_advertised(const json& daemon) {
  if (!daemon.contains("advertised")) return std::nullopt;
  const json& in = daemon.at("advertised");
  return HostPort{in.at("host").get<std::string>(), in.at("port").get<uint16_t>()};
}

void encode_advertised(json& daemon, const std::optional<HostPort>& address) {
  if (address) daemon["advertised"] = {{"host", address->host}, {"port", address->port}};
}

NodeId decode_node_of(const json& daemon) {
  const NodeId node = daemon.value("node", NodeId{0});
  if (node != 0 && !daemon.contains("advertised"))
    throw MalformedConfig("a daemon on a node has no advertised address");
  return node;
}

json encode_pageserver(const PageserverConfig& pageserver) {
  json out{{"id", pageserver.id}, {"port", pageserver.port}, {"http_port", pageserver.http_port}};
  encode_advertised(out, pageserver.advertised);
  if (pageserver.node != 0) out["node"] = pageserver.node;
  if (!pageserver.disk_budget.empty()) out["disk_budget"] = pageserver.disk_budget;
  if (!pageserver.memory_budget.empty()) out["memory_budget"] = pageserver.memory_budget;
  if (!pageserver.job_budget.empty()) out["job_budget"] = pageserver.job_budget;
  return out;
}

void decode_pageservers(const json& in, ClusterConfig& config) {
  config.pageservers.clear();
  config.last_pageserver_id = in.value("last_pageserver_id", uint64_t{0});
  for (const json& each : in.at("pageservers")) {
    const auto id = each.at("id").get<uint64_t>();
    if (config.find_pageserver(id)) throw MalformedConfig(fmt::format("pageserver {} is listed twice", id));
    config.pageservers.push_back({id, each.at("port").get<uint16_t>(), each.at("http_port").get<uint16_t>(),
                                  decode_advertised(each), each.value("disk_budget", ""),
                                  each.value("memory_budget", ""), each.value("job_budget", ""), decode_node_of(each)});
    config.last_pageserver_id = std::max(config.last_pageserver_id, id);
  }
  if (config.pageservers.empty()) throw MalformedConfig("no pageserver is configured");
}

constexpr std::pair<SafekeeperRole, const char*> kRoles[] = {
    {SafekeeperRole::kActive, "active"}, {SafekeeperRole::kSpare, "spare"}, {SafekeeperRole::kRetired, "retired"}};

const char* role_name(SafekeeperRole role) {
  return std::ranges::find(kRoles, role, &std::pair<SafekeeperRole, const char*>::first)->second;
}

SafekeeperRole decode_role(const std::string& name) {
  for (const auto& [role, its_name] : kRoles) {
    if (name == its_name) return role;
  }
  throw MalformedConfig(fmt::format("invalid safekeeper role '{}': it must be active, spare or retired", name));
}

SafekeeperConfig decode_safekeeper(const json& in) {
  SafekeeperConfig safekeeper{in.at("id").get<uint64_t>(), in.at("pg_port").get<uint16_t>(),
                              in.at("http_port").get<uint16_t>()};
  if (in.contains("advertised")) {
    const json& advertised = in.at("advertised");
    safekeeper.advertised = {advertised.at("host").get<std::string>(), advertised.at("pg_port").get<uint16_t>(),
                             advertised.at("http_port").get<uint16_t>()};
  }
  safekeeper.role = decode_role(in.value("role", "active"));
  safekeeper.node = decode_node_of(in);
  return safekeeper;
}

json encode_safekeeper(const SafekeeperConfig& safekeeper) {
  json out{{"id", safekeeper.id}, {"pg_port", safekeeper.pg_port}, {"http_port", safekeeper.http_port}};
  if (safekeeper.role != SafekeeperRole::kActive) out["role"] = role_name(safekeeper.role);
  if (safekeeper.node != 0) out["node"] = safekeeper.node;
  if (const auto& advertised = safekeeper.advertised) {
    out["advertised"] = {
        {"host", advertised->host}, {"pg_port", advertised->pg_port}, {"http_port", advertised->http_port}};
  }
  return out;
}

ClusterConfig decode_or_throw(const json& in) {
  ClusterConfig config;
  config.cluster_id = in.at("cluster_id").get<std::string>();
  config.host = in.at("host").get<std::string>();
  config.broker_port = in.at("storage_broker").at("port").get<uint16_t>();
  config.broker_http_port = in.at("storage_broker").at("http_port").get<uint16_t>();
  config.advertised_broker = decode_advertised(in["storage_broker"]);
  decode_pageservers(in, config);
  for (const json& safekeeper : in.at("safekeepers")) config.safekeepers.push_back(decode_safekeeper(safekeeper));
  config.endpoint_port = in.at("endpoint_port").get<uint16_t>();
  config.pg_distrib_dir = in.at("pg_distrib_dir").get<std::string>();
  config.auth = in.value("auth", false);
  config.pgpass = in.value("pgpass", false);
  config.check_redo = in.value("check_redo", false);
  config.object_store = in.value("object_store", "");
  if (const auto s3 = in.find("s3"); s3 != in.end()) {
    config.s3 = {s3->value("endpoint", ""), s3->value("region", ""), s3->value("keys_file", ""),
                 s3->value("ca_file", "")};
  }
  if (in.contains("keep_wal_mb")) config.keep_wal_mb = in["keep_wal_mb"].get<uint64_t>();
  if (in.contains("wal_upload_interval")) config.wal_upload_interval = in["wal_upload_interval"].get<uint64_t>();
  if (in.contains("evict_idle_after")) config.evict_idle_after = in["evict_idle_after"].get<uint64_t>();
  if (in.contains("disk_reserve_bytes")) config.disk_reserve_bytes = in["disk_reserve_bytes"].get<uint64_t>();
  if (in.contains("saved_cache_budget_bytes"))
    config.saved_cache_budget_bytes = in["saved_cache_budget_bytes"].get<uint64_t>();
  if (in.contains("temp_limit_bytes")) config.temp_limit_bytes = in["temp_limit_bytes"].get<uint64_t>();
  config.control = in.value("control", config.control);
  config.postgres = in.value("postgres", config.postgres);
  config.compute_limits = in.value("compute_limits", config.compute_limits);
  config.isolation = in.value("isolation", config.isolation);
  config.proxy = in.value("proxy", config.proxy);
  config.nodes = in.value("nodes", config.nodes);
  config.cluster_version = in.value("cluster_version", 0u);
  config.last_node_id = in.value("last_node_id", NodeId{0});
  return config;
}

// Returns the index of the element with this id. A hash table that all lists share remembers where each id was last
// found. An entry is verified before it is used, so the lists remain plain values that callers can change freely.
template <typename List, typename IdType>
std::optional<size_t> position_of(const List& list, const IdType& id) {
  static std::array<uint32_t, 1 << 18> positions;
  const std::atomic_ref<uint32_t> position(positions[std::hash<IdType>()(id) % positions.size()]);
  if (const size_t at = position.load(std::memory_order_relaxed); at < list.size() && list[at].id == id) return at;
  // The search begins at the end, because an id that is not in the table was usually just appended.
  for (size_t at = list.size(); at-- > 0;) {
    if (list[at].id != id) continue;
    position.store(static_cast<uint32_t>(at), std::memory_order_relaxed);
    return at;
  }
  return std::nullopt;
}

// Returns the element with this id, or null.
auto* find_by_id(auto& list, const auto& id) {
  const std::optional<size_t> at = position_of(list, id);
  return at ? &list[*at] : nullptr;
}

}  // namespace

void ClusterConfig::remove_tenant(TenantId id) {
  if (default_tenant == id) default_tenant.reset();
  if (const std::optional<size_t> at = position_of(tenants, id)) tenants.erase(*at);
}

void TenantConfig::begin_move(uint64_t to) {
  if (moving_to && moving_to != pageserver) left_at.insert(*moving_to);
  left_at.erase(to);
  moving_to = to;
}

void TenantConfig::finish_move() {
  if (moving_to != pageserver) left_at.insert(pageserver);
  pageserver = moving_to.value();
}

const TimelineConfig* TenantConfig::find_branch(std::string_view branch_name) const {
  const auto found = std::ranges::find(timelines, branch_name, &TimelineConfig::branch_name);
  return found == timelines.end() ? nullptr : &*found;
}

const TimelineConfig* TenantConfig::find_timeline(const TimelineId& id) const { return find_by_id(timelines, id); }

TimelineConfig* TenantConfig::find_timeline(const TimelineId& id) {
  return const_cast<TimelineConfig*>(std::as_const(*this).find_timeline(id));
}

Status ClusterConfig::add_pageserver(PageserverConfig pageserver) {
  for (const std::string& budget : {pageserver.disk_budget, pageserver.memory_budget, pageserver.job_budget}) {
    if (!budget.empty()) HELIUM_TRY(parse_size(budget));
  }
  if (!pageserver.disk_budget.empty() && object_store == "none")
    return fail(ErrorCode::kInvalid, "--disk-budget requires an object store, to which layers can be evicted");
  pageserver.id = ++last_pageserver_id;
  pageservers.push_back(std::move(pageserver));
  return {};
}

Result<PageserverConfig> ClusterConfig::find_pageserver(uint64_t id) const {
  std::vector<std::string> ids;
  for (const PageserverConfig& pageserver : pageservers) {
    if (pageserver.id == id) return pageserver;
    ids.push_back(std::to_string(pageserver.id));
  }
  return fail(ErrorCode::kNotFound, fmt::format("there is no pageserver {}: this cluster has {}", id, join_names(ids)));
}

PageserverConfig ClusterConfig::pageserver_of(const TenantId& tenant) const {
  const TenantConfig* known = find_tenant(tenant);
  return known != nullptr ? find_pageserver(known->pageserver).value() : pageservers.front();
}

std::string ClusterConfig::pageserver_name(uint64_t id) const {
  return pageservers.size() == 1 ? "the pageserver" : fmt::format("pageserver {}", id);
}

std::vector<TenantId> ClusterConfig::tenants_at(uint64_t pageserver_id) const {
  std::vector<TenantId> ids;
  for (const TenantConfig& tenant : tenants) {
    if (tenant.pageserver == pageserver_id) ids.push_back(tenant.id);
  }
  return ids;
}

std::vector<uint64_t> ClusterConfig::pageservers_by_tenant_count() const {
  std::vector<uint64_t> ids;
  for (const PageserverConfig& pageserver : pageservers) ids.push_back(pageserver.id);
  std::ranges::sort(ids, {}, [&](uint64_t id) { return std::pair(tenants_at(id).size(), id); });
  return ids;
}

const SafekeeperConfig* ClusterConfig::find_safekeeper(uint64_t id) const {
  const auto found = std::ranges::find(safekeepers, id, &SafekeeperConfig::id);
  return found == safekeepers.end() ? nullptr : &*found;
}

SafekeeperConfig* ClusterConfig::find_safekeeper(uint64_t id) {
  return const_cast<SafekeeperConfig*>(std::as_const(*this).find_safekeeper(id));
}

std::vector<uint64_t> ClusterConfig::active_safekeepers() const {
  std::vector<uint64_t> ids;
  for (const SafekeeperConfig& safekeeper : safekeepers) {
    if (safekeeper.role == SafekeeperRole::kActive) ids.push_back(safekeeper.id);
  }
  return ids;
}

std::vector<uint64_t> ClusterConfig::safekeepers_for_new_timeline() const {
  std::vector<uint64_t> candidates = active_safekeepers(), chosen;
  if (nodes.empty()) return candidates;
  const auto shared_failures = [&](uint64_t candidate) {
    const NodeConfig* node = find_node(find_safekeeper(candidate)->node);
    std::pair<int, int> zones_and_nodes;
    for (const uint64_t id : chosen) {
      const NodeConfig* other = find_node(find_safekeeper(id)->node);
      zones_and_nodes.first += node && other && node->zone == other->zone;
      zones_and_nodes.second += node == other;
    }
    return zones_and_nodes;
  };
  while (chosen.size() < 3 && !candidates.empty()) {
    const auto best = std::ranges::min_element(candidates, {}, shared_failures);
    chosen.push_back(*best);
    candidates.erase(best);
  }
  std::ranges::sort(chosen);
  return chosen;
}

const NodeConfig* ClusterConfig::find_node(NodeId id) const {
  const auto found = std::ranges::find(nodes, id, &NodeConfig::id);
  return found == nodes.end() ? nullptr : &*found;
}

NodeConfig* ClusterConfig::find_node(NodeId id) { return const_cast<NodeConfig*>(std::as_const(*this).find_node(id)); }

bool ClusterConfig::runs_role(NodeRole role) const {
  const NodeConfig* own = find_node(own_node);
  return nodes.empty() || (own != nullptr && own->has_role(role));
}

std::vector<HostPort> ClusterConfig::control_addresses() const {
  std::vector<HostPort> addresses;
  for (const NodeConfig& node : nodes) {
    if (node.has_role(NodeRole::kControl)) addresses.push_back({node.host, control.listen.http_port});
  }
  return addresses;
}

const TenantConfig* ClusterConfig::find_tenant(const TenantId& id) const { return find_by_id(tenants, id); }

TenantConfig* ClusterConfig::find_tenant(const TenantId& id) { return find_by_id(tenants, id); }

const TimelineConfig* ClusterConfig::find_timeline(const TenantTimelineId& id) const {
  const TenantConfig* tenant = find_tenant(id.tenant);
  return tenant == nullptr ? nullptr : tenant->find_timeline(id.timeline);
}

TimelineConfig* ClusterConfig::find_timeline(const TenantTimelineId& id) {
  TenantConfig* tenant = find_tenant(id.tenant);
  return tenant == nullptr ? nullptr : tenant->find_timeline(id.timeline);
}

std::string new_cluster_id() { return to_string(random_id<TenantId>()); }

std::vector<SafekeeperConfig> make_safekeepers(uint64_t count, uint16_t first_pg_port, uint16_t first_http_port) {
  std::vector<SafekeeperConfig> safekeepers;
  for (uint64_t i = 0; i < count; ++i) {
    safekeepers.push_back(
        {i + 1, static_cast<uint16_t>(first_pg_port + i), static_cast<uint16_t>(first_http_port + i)});
  }
  return safekeepers;
}

namespace {

std::vector<std::pair<uint16_t, std::string>> storage_ports(const ClusterConfig& config) {
  std::vector<std::pair<uint16_t, std::string>> ports{{config.broker_port, "the storage broker"},
                                                      {config.broker_http_port, "the storage broker's HTTP"}};
  for (const PageserverConfig& pageserver : config.pageservers) {
    if (pageserver.node != config.own_node) continue;
    ports.emplace_back(pageserver.port, config.pageserver_name(pageserver.id));
    ports.emplace_back(pageserver.http_port, config.pageserver_name(pageserver.id) + "'s HTTP");
  }
  for (const SafekeeperConfig& safekeeper : config.safekeepers) {
    if (safekeeper.node != config.own_node) continue;
    ports.emplace_back(safekeeper.pg_port, fmt::format("safekeeper {}", safekeeper.id));
    ports.emplace_back(safekeeper.http_port, fmt::format("safekeeper {}'s HTTP", safekeeper.id));
  }
  for (const auto& [front, name] : {std::pair(config.control.listen, "the API"), {config.proxy.listen, "the proxy"}}) {
    if (front.are_chosen)
      ports.insert(ports.end(), {{front.port, name}, {front.http_port, fmt::format("{}'s metrics", name)}});
  }
  if (config.proxy.https_port != 0) ports.emplace_back(config.proxy.https_port, "the proxy's HTTPS");
  return ports;
}

}  // namespace

std::optional<std::string> port_owner(const ClusterConfig& config, uint16_t port) {
  for (auto& [number, owner] : storage_ports(config)) {
    if (number == port) return std::move(owner);
  }
  return std::nullopt;
}

Status check_ports_differ(const ClusterConfig& config) {
  std::map<uint16_t, std::string> owners;
  std::vector<std::pair<uint16_t, std::string>> ports = storage_ports(config);
  ports.emplace_back(config.endpoint_port, "the first endpoint");
  for (const auto& [port, owner] : ports) {
    const auto [place, is_new] = owners.emplace(port, owner);
    if (is_new) continue;
    return fail(ErrorCode::kInvalid, fmt::format("port {} is assigned to both {} and {}", port, place->second, owner),
                "Choose another port for one of them.");
  }
  return {};
}

std::string encode_config(const ClusterConfig& config) {
  json out{{"format_version", kConfigFormatVersion},
           {"cluster_id", config.cluster_id},
           {"host", config.host},
           {"storage_broker", {{"port", config.broker_port}, {"http_port", config.broker_http_port}}},
           {"last_pageserver_id", config.last_pageserver_id},
           {"safekeepers", json::array()},
           {"endpoint_port", config.endpoint_port},
           {"pg_distrib_dir", config.pg_distrib_dir},
           {"auth", config.auth},
           {"pgpass", config.pgpass},
           {"check_redo", config.check_redo},
           {"object_store", config.object_store},
           {"control", config.control},
           {"postgres", config.postgres},
           {"proxy", config.proxy}};
  encode_advertised(out["storage_broker"], config.advertised_broker);
  for (const PageserverConfig& pageserver : config.pageservers)
    out["pageservers"].push_back(encode_pageserver(pageserver));
  for (const SafekeeperConfig& safekeeper : config.safekeepers)
    out["safekeepers"].push_back(encode_safekeeper(safekeeper));
  if (const S3Access& s3 = config.s3; s3 != S3Access()) {
    out["s3"] = {
        {"endpoint", s3.endpoint}, {"region", s3.region}, {"keys_file", s3.keys_file}, {"ca_file", s3.ca_file}};
  }
  if (!config.nodes.empty()) {
    out.update({{"format_version", kConfigWithNodesFormatVersion}, {"host", ""}, {"nodes", config.nodes}});
    out["cluster_version"] = config.cluster_version;
  }
  // A cluster that a restore has reduced to one machine must not reuse the ids of its former nodes.
  if (config.last_node_id != 0) out["last_node_id"] = config.last_node_id;
  if (config.keep_wal_mb) out["keep_wal_mb"] = *config.keep_wal_mb;
  if (config.wal_upload_interval) out["wal_upload_interval"] = *config.wal_upload_interval;
  if (config.evict_idle_after) out["evict_idle_after"] = *config.evict_idle_after;
  if (config.compute_limits != ComputeLimitsConfig()) out["compute_limits"] = config.compute_limits;
  if (config.isolation != IsolationConfig()) out["isolation"] = config.isolation;
  if (config.isolation.enabled) out["format_version"] = kConfigWithIsolationFormatVersion;
  if (config.disk_reserve_bytes) out["disk_reserve_bytes"] = *config.disk_reserve_bytes;
  if (config.saved_cache_budget_bytes) out["saved_cache_budget_bytes"] = *config.saved_cache_budget_bytes;
  if (config.temp_limit_bytes) out["temp_limit_bytes"] = *config.temp_limit_bytes;
  if (!config.nodes.empty() && !config.unknown_fields.empty())
    add_unknown_fields(out, try_parse_json(config.unknown_fields));
  return out.dump(2, ' ', false, json::error_handler_t::replace) + "\n";
}

Result<ClusterConfig> decode_config(std::string_view text) {
  const json in = try_parse_json(text);
  if (!in.is_object()) return fail(ErrorCode::kCorrupt, "not a JSON object");
  try {
    const int format_version = in.at("format_version").get<int>();
    if (format_version < kConfigFormatVersion)
      return old_format_error("the configuration", format_version, kConfigFormatVersion);
    if (format_version > kConfigWithIsolationFormatVersion) {
      return fail(ErrorCode::kUnsupportedVersion,
                  fmt::format("format_version {} is too new: this program supports up to {}", format_version,
                              kConfigWithIsolationFormatVersion),
                  "Update helium.");
    }
    if (const uint32_t version = in.value("cluster_version", 0u); version > own_release().cluster_version)
      HELIUM_TRY(check_release_fits(own_release(), version, "this machine"));
    ClusterConfig config = decode_or_throw(in);
    if (config.nodes.empty()) return config;
    if (const json unknown = find_unknown_fields(in, parse_json(encode_config(config))); !unknown.is_null())
      config.unknown_fields = unknown.dump();
    return config;
  } catch (const std::exception& error) {
    return fail(ErrorCode::kCorrupt, error.what());
  }
}

}  // namespace helium::state
