#include "common/state/config.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <atomic>

#include "common/base/text/fields.h"
#include "common/base/format_version.h"
#include "common/base/quantity.h"
#include "common/base/text/json.h"
#include "common/state/names.h"
#include "common/state/release.h"
#include "common/state/unknown_fields.h"

namespace helium {
HELIUM_REQUIRED_FIELDS(HostPort, host, port)
}  // namespace helium

namespace helium::state {

#define HELIUM_SETTING_KEY(type, member, ...) , member
#define HELIUM_FIELDS_AND_SETTINGS(...) HELIUM_FIELDS(__VA_ARGS__)

HELIUM_REQUIRED_FIELDS(FrontPorts, port, http_port, host, are_chosen)
HELIUM_FIELDS_AND_SETTINGS(ControlConfig, listen HELIUM_CONTROL_SETTINGS(HELIUM_SETTING_KEY))
HELIUM_FIELDS_AND_SETTINGS(ProxyConfig, listen HELIUM_PROXY_SETTINGS(HELIUM_SETTING_KEY))
HELIUM_FIELDS_AND_SETTINGS(IsolationConfig, enabled HELIUM_SANDBOX_SETTINGS(HELIUM_SETTING_KEY))
HELIUM_FIELDS_AND_SETTINGS(PostgresDefaults, settings HELIUM_POSTGRES_SETTINGS(HELIUM_SETTING_KEY))
HELIUM_FIELDS_AND_SETTINGS(ComputeLimitsConfig HELIUM_COMPUTE_SETTINGS(HELIUM_SETTING_KEY))
HELIUM_REQUIRED_FIELDS(BrokerConfig, port, http_port, advertised)
HELIUM_REQUIRED_FIELDS(SafekeeperAddress, host, pg_port, http_port)
HELIUM_FIELDS(SafekeeperConfig, id, pg_port, http_port, advertised, role, node)
HELIUM_FIELDS(PageserverConfig, id, port, http_port, advertised, disk_budget, memory_budget, job_budget, node)
HELIUM_FIELDS_AND_SETTINGS(ClusterConfig, cluster_id, host, storage_broker, pageservers, last_pageserver_id,
                           safekeepers, auth, object_store, s3, store_encrypted, store_move, control, proxy, postgres,
                           compute_limits, isolation, nodes, last_node_id, cluster_version,
                           revision HELIUM_CLUSTER_SETTINGS(HELIUM_SETTING_KEY))

namespace {

using nlohmann::json;

Status check_daemon_list(const auto& daemons, std::string_view kind, NodeId own_node) {
  std::set<uint64_t> ids;
  for (const auto& each : daemons) {
    if (!ids.insert(each.id).second)
      return fail(ErrorCode::kCorrupt, fmt::format("{} {} is listed twice", kind, each.id));
    if (each.node != own_node && !each.advertised)
      return fail(ErrorCode::kCorrupt, "a daemon on a node has no advertised address");
  }
  return {};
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

// Returns the first element whose `member` has this value, or null.
auto* find_by(auto& list, auto member, const auto& value) {
  const auto found = std::ranges::find(list, value, member);
  return found == list.end() ? nullptr : &*found;
}

}  // namespace

void ClusterConfig::remove_tenant(TenantId id) {
  if (default_tenant == id) default_tenant.reset();
  if (const std::optional<size_t> at = position_of(tenants, id)) tenants.erase(*at);
}

void ShardConfig::begin_move(uint64_t to) {
  if (moving_to && moving_to != pageserver) left_at.insert(*moving_to);
  left_at.erase(to);
  moving_to = to;
}

void ShardConfig::finish_move() {
  if (moving_to != pageserver) left_at.insert(pageserver);
  pageserver = moving_to.value();
}

std::vector<ShardId> TenantConfig::shard_ids() const {
  std::vector<ShardId> ids;
  for (uint32_t number = 0; number < shard_map.count(); ++number) ids.push_back(shard_map.shard(id, number));
  return ids;
}

bool TenantConfig::is_moving() const {
  return std::ranges::any_of(shards, [](const ShardConfig& each) { return each.moving_to.has_value(); });
}

const TimelineConfig* TenantConfig::find_branch(std::string_view branch_name) const {
  return find_by(timelines, &TimelineConfig::branch_name, branch_name);
}

const TimelineConfig* TenantConfig::find_timeline(const TimelineId& id) const { return find_by_id(timelines, id); }

TimelineConfig* TenantConfig::find_timeline(const TimelineId& id) { return find_by_id(timelines, id); }

Status ClusterConfig::add_pageserver(PageserverConfig pageserver) {
  for (const std::string& budget : {pageserver.disk_budget, pageserver.memory_budget, pageserver.job_budget}) {
    if (!budget.empty()) HELIUM_TRY(parse_size(budget));
  }
  if (parse_size(pageserver.memory_budget) == uint64_t{0})
    return fail(ErrorCode::kInvalid, "--memory-budget must not be 0", "Give a size such as 4GB, or leave it out.");
  if (!pageserver.disk_budget.empty() && object_store == "none")
    return fail(ErrorCode::kInvalid, "--disk-budget requires an object store, to which layers can be evicted");
  pageserver.id = ++last_pageserver_id;
  pageservers.push_back(std::move(pageserver));
  return {};
}

Result<PageserverConfig> ClusterConfig::find_pageserver(uint64_t id) const {
  if (const PageserverConfig* found = find_by(pageservers, &PageserverConfig::id, id)) return *found;
  std::vector<std::string> ids;
  for (const PageserverConfig& pageserver : pageservers) ids.push_back(std::to_string(pageserver.id));
  return fail(ErrorCode::kNotFound, fmt::format("there is no pageserver {}: this cluster has {}", id, join_names(ids)));
}

void ClusterConfig::remove_pageserver(uint64_t id) {
  for (TenantConfig& tenant : tenants.change_all()) {
    for (ShardConfig& shard : tenant.shards) shard.left_at.erase(id);
  }
  std::erase_if(pageservers, [&](const PageserverConfig& each) { return each.id == id; });
}

const ShardConfig* ClusterConfig::find_shard(const ShardId& id) const {
  const TenantConfig* tenant = find_tenant(id.tenant);
  return tenant != nullptr && tenant->shard_map.lists(id) ? &tenant->shards.at(id.number) : nullptr;
}

ShardConfig* ClusterConfig::find_shard(const ShardId& id) {
  TenantConfig* tenant = find_tenant(id.tenant);
  return tenant != nullptr && tenant->shard_map.lists(id) ? &tenant->shards.at(id.number) : nullptr;
}

ShardId ClusterConfig::shard_by_number(const TenantId& id, uint32_t number) const {
  const TenantConfig* tenant = find_tenant(id);
  return tenant != nullptr && number < tenant->shard_map.count() ? tenant->shard_map.shard(id, number) : id;
}

std::string ClusterConfig::shard_name(const ShardId& id) const {
  const TenantConfig* tenant = find_tenant(id.tenant);
  const bool is_only = id.number == 0 && (tenant == nullptr || tenant->shards.size() == 1);
  return fmt::format("{}tenant {}", is_only ? "" : fmt::format("shard {} of ", id.number), to_string(id.tenant));
}

PageserverConfig ClusterConfig::pageserver_of(const ShardId& shard) const {
  const ShardConfig* known = find_shard(shard);
  return known != nullptr ? find_pageserver(known->pageserver).value() : pageservers.front();
}

std::string ClusterConfig::pageserver_name(uint64_t id) const {
  return pageservers.size() == 1 ? "the pageserver" : fmt::format("pageserver {}", id);
}

std::vector<ShardId> ClusterConfig::shards_at(uint64_t pageserver_id) const {
  std::vector<ShardId> ids;
  for (const TenantConfig& tenant : tenants) {
    for (uint32_t number = 0; number < tenant.shards.size(); ++number) {
      if (tenant.shards[number].pageserver == pageserver_id) ids.push_back(tenant.shard_map.shard(tenant.id, number));
    }
  }
  return ids;
}

std::vector<uint64_t> ClusterConfig::pageservers_by_shard_count() const {
  std::vector<uint64_t> ids;
  for (const PageserverConfig& pageserver : pageservers) ids.push_back(pageserver.id);
  std::ranges::sort(ids, {}, [&](uint64_t id) { return std::pair(shards_at(id).size(), id); });
  return ids;
}

const SafekeeperConfig* ClusterConfig::find_safekeeper(uint64_t id) const {
  return find_by(safekeepers, &SafekeeperConfig::id, id);
}

SafekeeperConfig* ClusterConfig::find_safekeeper(uint64_t id) {
  return find_by(safekeepers, &SafekeeperConfig::id, id);
}

std::vector<wire::Member> ClusterConfig::as_members(const std::vector<uint64_t>& ids) const {
  std::vector<wire::Member> members;
  for (const uint64_t id : ids) {
    const SafekeeperConfig* safekeeper = find_safekeeper(id);
    if (safekeeper == nullptr) continue;
    const SafekeeperAddress address = advertised_address(*safekeeper);
    members.push_back({id, address.host, address.pg_port, address.http_port});
  }
  return members;
}

std::vector<uint64_t> ClusterConfig::active_safekeepers() const {
  std::vector<uint64_t> ids;
  for (const SafekeeperConfig& safekeeper : safekeepers) {
    if (safekeeper.role == SafekeeperRole::kActive) ids.push_back(safekeeper.id);
  }
  return ids;
}

const NodeConfig* ClusterConfig::find_node(NodeId id) const { return find_by(nodes, &NodeConfig::id, id); }

NodeConfig* ClusterConfig::find_node(NodeId id) { return find_by(nodes, &NodeConfig::id, id); }

bool ClusterConfig::runs_role(NodeRole role) const {
  const NodeConfig* own = find_node(own_node);
  return own != nullptr && own->has_role(role);
}

std::vector<HostPort> ClusterConfig::control_addresses() const {
  std::vector<HostPort> addresses;
  for (const NodeConfig& node : nodes) {
    if (node.has_role(NodeRole::kControl))
      addresses.push_back({node.host.empty() ? host : node.host, control.listen.http_port});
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
  std::vector<std::pair<uint16_t, std::string>> ports{{config.storage_broker.port, "the storage broker"},
                                                      {config.storage_broker.http_port, "the storage broker's HTTP"}};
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
  json out = config;
  out["format_version"] = kConfigFormatVersion;
  if (config.has_network()) out["host"] = "";
  add_unknown_fields(out, try_parse_json(config.unknown_fields));
  return out.dump(2, ' ', false, json::error_handler_t::replace) + "\n";
}

Result<ClusterConfig> decode_config(std::string_view text) {
  try {
    const json in = parse_json(text);
    const int format_version = get_field<int>(in, "format_version");
    if (format_version < kConfigFormatVersion)
      return old_format_error("the configuration", format_version, kConfigFormatVersion);
    if (format_version > kConfigFormatVersion) {
      return fail(ErrorCode::kUnsupportedVersion,
                  fmt::format("format_version {} is too new: this program supports up to {}", format_version,
                              kConfigFormatVersion),
                  "Update helium.");
    }
    if (const uint32_t version = get_field<uint32_t>(in, "cluster_version", 0); version > own_release().cluster_version)
      HELIUM_TRY(check_release_fits(own_release(), version, "this machine"));
    auto config = in.get<ClusterConfig>();
    if (config.nodes.empty()) return fail(ErrorCode::kCorrupt, "no node is configured");
    config.own_node = config.has_network() ? 0 : config.nodes.front().id;
    if (config.pageservers.empty()) return fail(ErrorCode::kCorrupt, "no pageserver is configured");
    HELIUM_TRY(check_daemon_list(config.pageservers, "pageserver", config.own_node));
    HELIUM_TRY(check_daemon_list(config.safekeepers, "safekeeper", config.own_node));
    for (const PageserverConfig& each : config.pageservers)
      config.last_pageserver_id = std::max(config.last_pageserver_id, each.id);
    if (!config.has_network()) return config;
    if (const json unknown = find_unknown_fields(in, parse_json(encode_config(config))); !unknown.is_null())
      config.unknown_fields = unknown.dump();
    return config;
  } catch (const json::parse_error& error) {
    return fail(ErrorCode::kCorrupt, fmt::format("the JSON has a syntax error in or before line {}",
                                                 std::ranges::count(text.substr(0, error.byte), '\n') + 1));
  } catch (const std::exception& error) {
    return fail(ErrorCode::kCorrupt, error.what());
  }
}

}  // namespace helium::state
