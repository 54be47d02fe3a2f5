// The stored state of one cluster, as plain values. All of it is in control.db. The addresses and settings are also
// written to .helium/config.json, where they can be edited.
//
// A daemon listens on `host` and its ports, and `helium` connects to it there. Other daemons may need a different
// address because of address translation, a container's published ports, or a proxy. In that case the daemon also has
// an *advertised* address, which memberships, the broker and endpoint.json use. It is set by editing config.json
// (src/cli/README.md).
//
// The encoding is JSON with a format_version. Decoding fails with kCorrupt or kUnsupportedVersion.

#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/ids.h"
#include "common/base/lsn.h"
#include "common/base/result.h"
#include "common/base/text/fields.h"
#include "common/io/net.h"
#include "common/object_store/location.h"
#include "common/object_store/move/store_config.h"
#include "common/object_store/shard_map.h"
#include "common/state/nodes.h"
#include "common/state/project.h"
#include "common/state/settings/declarations.h"
#include "common/state/shared_list.h"
#include "common/wire/membership.h"

namespace helium::wire {
HELIUM_REQUIRED_FIELDS(Member, id, host, pg_port, http_port)
}  // namespace helium::wire

namespace helium::state {

// The format version of config.json. Lower versions are refused.
inline constexpr int kConfigFormatVersion = 6;
inline constexpr int kDefaultPgVersion = 15;

// Options for the empty PostgreSQL cluster that a branch without an ancestor starts from.
struct InitdbOptions {
  int pg_version = kDefaultPgVersion;
  std::optional<bool> data_checksums = std::nullopt;  // If unset, initdb's default applies (on since version 18).
};

// The address at which other daemons reach a safekeeper.
struct SafekeeperAddress {
  std::string host;
  uint16_t pg_port = 0;
  uint16_t http_port = 0;
  friend bool operator==(const SafekeeperAddress&, const SafekeeperAddress&) = default;

  HostPort pg() const { return {host, pg_port}; }
  HostPort http() const { return {host, http_port}; }
};

// Active safekeepers become members of new timelines. A spare one is available to replace another (`helium admin
// safekeeper replace`). The replaced one is retired, and stays in the list so that its id is never reused.
BOOST_DEFINE_ENUM_CLASS(SafekeeperRole, kActive, kSpare, kRetired)

struct SafekeeperConfig {
  uint64_t id = 0;
  uint16_t pg_port = 0;
  uint16_t http_port = 0;
  // The address that other daemons connect to. Set only if it differs from the cluster's `host` and this safekeeper's
  // own ports.
  std::optional<SafekeeperAddress> advertised = std::nullopt;
  SafekeeperRole role = SafekeeperRole::kActive;
  NodeId node = kFirstNode;  // With a network, `advertised` has that node's host.
  friend bool operator==(const SafekeeperConfig&, const SafekeeperConfig&) = default;
};

struct PageserverConfig {
  uint64_t id = 1;
  uint16_t port = 64000;
  uint16_t http_port = 9898;
  std::optional<HostPort> advertised;
  std::string disk_budget, memory_budget, job_budget;  // Sizes like "100GB". Empty for the pageserver's default.
  NodeId node = kFirstNode;                            // With a network, `advertised` has that node's host.
  friend bool operator==(const PageserverConfig&, const PageserverConfig&) = default;
};

struct BrokerConfig {
  // The default port of a daemon must lie outside 32768 to 60999, where an outgoing connection could take it.
  uint16_t port = 7470, http_port = 7471;
  std::optional<HostPort> advertised{};
  friend bool operator==(const BrokerConfig&, const BrokerConfig&) = default;
};

// The parameters of a timeline that is still being created. They are stored so that an interrupted creation can resume.
struct PendingCreation {
  std::optional<bool> data_checksums;  // Only for a timeline without an ancestor.
  Lsn ancestor_lsn;                    // Only for a timeline with an ancestor.
  bool exact = false;
  friend bool operator==(const PendingCreation&, const PendingCreation&) = default;
};

// A timeline that another one descends from.
struct Ancestor {
  TimelineId id;
  Lsn branch_lsn;  // The start of its child on the way to that descendant.
  friend bool operator==(const Ancestor&, const Ancestor&) = default;
};

struct TimelineConfig {
  TimelineId id;
  std::string branch_name;
  std::optional<TimelineId> ancestor_id;
  Lsn start_lsn;  // The branch point, or the end of initdb's WAL for a timeline without an ancestor.
  int pg_version = kDefaultPgVersion;
  std::string system_id;  // In decimal, as PostgreSQL prints it.
  uint32_t generation = 1;
  std::vector<uint64_t> members;  // The safekeepers that form the quorum.
  // The safekeepers in `members` that have confirmed creating the timeline. They are never sent a create request again.
  std::vector<uint64_t> confirmed_by;
  std::optional<PendingCreation> creation;  // Set while creation is unfinished and start_lsn and system_id are unknown.
  // Overrides the parent branch that users see. It is set if a reset or restore made that parent differ from the branch
  // of the timeline `ancestor_id`. If it equals this branch's own name, users see no parent.
  std::string parent_name;
  Branch branch{};
  // True while PostgreSQL's roles do not yet match those of the API (control/core/catalog/catalog.h).
  bool awaits_catalog = false;
  UnixMillis forked_at = 0;  // The time of the branch point in the ancestor's history. 0 if it is unknown.
  // Set for a schema-only or anonymized copy and its descendants: the id of the timeline that the copy created.
  std::optional<TimelineId> copy_root{};
  // These are for a timeline that has followed a source in the logical mode. It has the first copy from
  // `first_copy_lsn` on. The follower was its only writer up to `cutover_lsn`.
  std::optional<Lsn> first_copy_lsn{}, cutover_lsn{};
  Lsn logically_followed_until() const { return first_copy_lsn ? cutover_lsn.value_or(Lsn::max()) : Lsn(); }
  // The ancestors whose history a promotion has copied into this timeline, nearest first. They may no longer exist.
  std::vector<Ancestor> former_ancestors{};
  std::string unknown_columns{};  // The stored fields that a later release has added. They are written back unchanged.
  friend bool operator==(const TimelineConfig&, const TimelineConfig&) = default;

  // Returns true if a majority of the members has created the timeline. This happens when the branch's first endpoint
  // starts, and no WAL is written before then.
  bool has_wal() const { return confirmed_by.size() > members.size() / 2; }
  // Returns the record of a new, unnamed branch of this timeline. It has the same PostgreSQL version and system id.
  TimelineConfig new_child(const TimelineId& new_id, const PendingCreation& creation_params) const {
    return {.id = new_id,
            .ancestor_id = id,
            .pg_version = pg_version,
            .system_id = system_id,
            .creation = creation_params,
            .copy_root = copy_root};
  }
};

// Where one shard of a tenant is.
struct ShardConfig {
  uint64_t pageserver = 1;              // The pageserver that owns the shard.
  std::optional<uint64_t> moving_to{};  // The target of a migration, until all computes have switched to it.
  // The ids of other pageservers that may still have the shard's files on their disks: those that it was migrated away
  // from, and the targets of abandoned migrations.
  std::set<uint64_t> left_at{};
  uint64_t assignment = 0;  // The number of the latest order to attach the shard. A pageserver refuses lower ones.
  friend bool operator==(const ShardConfig&, const ShardConfig&) = default;

  void begin_move(uint64_t to);  // Starts a migration, replacing any unfinished one.
  void finish_move();            // Records that the pageserver `moving_to` has attached the shard.
  uint64_t destination() const { return moving_to.value_or(pageserver); }
  bool needs_pageserver(uint64_t pageserver_id) const {
    return pageserver == pageserver_id || moving_to == pageserver_id || (moving_to && left_at.contains(pageserver_id));
  }
};

struct TenantConfig {
  TenantId id;
  SharedList<TimelineConfig> timelines;
  std::vector<ShardConfig> shards{ShardConfig()};  // By shard number. It has one entry for each shard of `shard_map`.
  ShardMap shard_map{};                            // A copy of the map in the object store, which may be newer.
  Project project{};
  std::string unknown_columns{};  // As in TimelineConfig.
  friend bool operator==(const TenantConfig&, const TenantConfig&) = default;

  auto& shared_parts() { return timelines; }
  const auto& shared_parts() const { return timelines; }

  std::vector<ShardId> shard_ids() const;  // By shard number.
  bool is_moving() const;                  // Returns true if the migration of any shard is unfinished.
  bool is_splitting() const { return shard_map.phase != SplitPhase::kNone; }
  const TimelineConfig* find_branch(std::string_view branch_name) const;
  TimelineConfig* find_timeline(const TimelineId& id);
  const TimelineConfig* find_timeline(const TimelineId& id) const;
};

// The host and port at which a user-facing daemon (the control plane or the proxy) serves users, and the HTTP port for
// its status and metrics. Unless the user chose the ports (`are_chosen`), Helium switches to free ports when another
// program uses them.
struct FrontPorts {
  uint16_t port = 0, http_port = 0;
  std::string host = "127.0.0.1";
  bool are_chosen = false;
  friend bool operator==(const FrontPorts&, const FrontPorts&) = default;
};

struct ControlConfig {
  FrontPorts listen{7480, 7481};
  HELIUM_CONTROL_SETTINGS(HELIUM_SETTING_MEMBER)
  friend bool operator==(const ControlConfig&, const ControlConfig&) = default;
};

struct ProxyConfig {
  FrontPorts listen{4432, 4433};
  HELIUM_PROXY_SETTINGS(HELIUM_SETTING_MEMBER)
  friend bool operator==(const ProxyConfig&, const ProxyConfig&) = default;
};

// What applies to the PostgreSQL of every project (control/core/endpoints/inherited_settings.h).
struct PostgresDefaults {
  std::map<std::string, std::string> settings;  // Names are in lower case.
  HELIUM_POSTGRES_SETTINGS(HELIUM_SETTING_MEMBER)
  friend bool operator==(const PostgresDefaults&, const PostgresDefaults&) = default;
};

// Whether and how compute units limit endpoints (docs/operations/compute-units.md).
struct ComputeLimitsConfig {
  HELIUM_COMPUTE_SETTINGS(HELIUM_SETTING_MEMBER)
  friend bool operator==(const ComputeLimitsConfig&, const ComputeLimitsConfig&) = default;
};

// Whether each endpoint has a sandbox (docs/operations/isolation.md). It needs compute limits and authentication.
struct IsolationConfig {
  bool enabled = false;
  HELIUM_SANDBOX_SETTINGS(HELIUM_SETTING_MEMBER)
  friend bool operator==(const IsolationConfig&, const IsolationConfig&) = default;
};

struct ClusterConfig {
  // 32 hex digits, generated by init.
  std::string cluster_id;
  std::string host = "127.0.0.1";  // With a network, this is the host of `own_node`, and it is not stored.
  BrokerConfig storage_broker{};
  // Never empty. Includes every pageserver that a tenant refers to.
  std::vector<PageserverConfig> pageservers{PageserverConfig()};
  // The highest pageserver id assigned so far. Ids are never reused, because the object store identifies the owner of a
  // tenant by its pageserver id.
  uint64_t last_pageserver_id = 1;
  std::vector<SafekeeperConfig> safekeepers;
  HELIUM_CLUSTER_SETTINGS(HELIUM_SETTING_MEMBER)
  // Whether the cluster's processes require authentication (docs/operations/security.md).
  bool auth = false;
  // A directory, s3://BUCKET/PREFIX, or "none". Empty means object_store in the cluster directory.
  std::string object_store;
  S3Access s3;
  bool store_encrypted = false;  // Whether the objects are encrypted (docs/operations/encryption.md).
  std::optional<StoreMove> store_move{};
  ControlConfig control;
  ProxyConfig proxy;
  PostgresDefaults postgres;
  ComputeLimitsConfig compute_limits{};
  IsolationConfig isolation{};
  std::vector<NodeConfig> nodes{node_without_address(kFirstNode)};  // Never empty.
  NodeId last_node_id = kFirstNode;                                 // The highest node id assigned so far.
  NodeId own_node = kFirstNode;  // This machine. It is not stored. With a network, Cluster sets it from keys/node.
  std::optional<TenantId> default_tenant;
  SharedList<TenantConfig> tenants;
  std::vector<TenantTimelineId> deletions;  // Deleted timelines that not all safekeepers have been notified of.
  // With a network, the version of the formats and protocols that all of them can use (release.h). Otherwise it is 0.
  uint32_t cluster_version = 0;
  // With a network, the fields of config.json that a later release has added, as JSON. They are written back unchanged.
  std::string unknown_fields{};
  uint64_t revision = 0;  // Cluster::store() raises it with each change of config.json.
  friend bool operator==(const ClusterConfig&, const ClusterConfig&) = default;

  HostPort broker() const { return {host, storage_broker.port}; }
  HostPort broker_http() const { return {host, storage_broker.http_port}; }

  // These functions return the address that other daemons connect to.
  HostPort advertised_broker_address() const { return storage_broker.advertised.value_or(broker()); }
  HostPort advertised_address(const PageserverConfig& pageserver) const {
    return pageserver.advertised.value_or(HostPort{host, pageserver.port});
  }
  SafekeeperAddress advertised_address(const SafekeeperConfig& safekeeper) const {
    return safekeeper.advertised.value_or(SafekeeperAddress{host, safekeeper.pg_port, safekeeper.http_port});
  }

  // These functions return the address at which the control plane and commands connect to a daemon.
  SafekeeperAddress direct_address(const SafekeeperConfig& safekeeper) const {
    return {safekeeper.node != own_node ? safekeeper.advertised->host : host, safekeeper.pg_port, safekeeper.http_port};
  }
  HostPort direct_address(const PageserverConfig& pageserver) const {
    return {pageserver.node != own_node ? pageserver.advertised->host : host, pageserver.port};
  }
  HostPort http_address(const PageserverConfig& pageserver) const {
    return {direct_address(pageserver).host, pageserver.http_port};
  }

  // Returns true if the nodes have addresses, so that others can join. They then use TLS, relays and a shared object
  // store. Before `helium cluster enable`, the only node has no address, and uses Unix sockets.
  bool has_network() const { return nodes.size() != 1 || !nodes.front().host.empty(); }
  // Returns true if the operator adds and replaces the storage daemons, and each timeline is on all active safekeepers.
  // Otherwise the controller decides (docs/decisions/0087-what-depends-on-the-network.md).
  bool is_placement_manual() const { return !has_network(); }
  // Returns a copy that has only what is needed to reach the safekeepers.
  ClusterConfig only_safekeepers() const { return {.host = host, .safekeepers = safekeepers, .own_node = own_node}; }
  const NodeConfig* find_node(NodeId id) const;
  NodeConfig* find_node(NodeId id);
  // Returns true if this machine has the role.
  bool runs_role(NodeRole role) const;
  // Returns the management addresses of helium_control on all control nodes.
  std::vector<HostPort> control_addresses() const;

  // Appends a pageserver with a new id. Returns kInvalid for invalid budgets.
  Status add_pageserver(PageserverConfig pageserver);
  Result<PageserverConfig> find_pageserver(uint64_t id) const;  // The kNotFound error lists the existing ids.
  PageserverConfig pageserver_of(const ShardId& shard) const;   // Returns the first pageserver for an unknown shard.
  std::string pageserver_name(uint64_t id) const;  // "pageserver 2", or "the pageserver" if there is only one.
  std::vector<ShardId> shards_at(uint64_t pageserver_id) const;
  std::vector<uint64_t> pageservers_by_shard_count() const;  // Returns all ids, those with the fewest shards first.
  void remove_pageserver(uint64_t id);                       // No shard may be on it, or be moving to it.

  const SafekeeperConfig* find_safekeeper(uint64_t id) const;
  SafekeeperConfig* find_safekeeper(uint64_t id);
  // Returns these safekeepers with their advertised addresses. It skips unknown ids.
  std::vector<wire::Member> as_members(const std::vector<uint64_t>& ids) const;
  // Returns the safekeepers on which new timelines may be created.
  std::vector<uint64_t> active_safekeepers() const;

  TenantConfig* find_tenant(const TenantId& id);
  const TenantConfig* find_tenant(const TenantId& id) const;
  ShardConfig* find_shard(const ShardId& id);
  const ShardConfig* find_shard(const ShardId& id) const;
  ShardId shard_by_number(const TenantId& tenant, uint32_t number) const;  // Returns shard 0 for an unknown number.
  // Returns "shard 2 of tenant ID", or "tenant ID" for a tenant's only shard.
  std::string shard_name(const ShardId& id) const;
  TimelineConfig* find_timeline(const TenantTimelineId& id);
  const TimelineConfig* find_timeline(const TenantTimelineId& id) const;
  // Removes the tenant from this configuration, and unsets the default tenant if it was that one.
  void remove_tenant(TenantId id);
};

std::string new_cluster_id();

// Returns safekeepers with ids 1 to `count` on consecutive ports.
std::vector<SafekeeperConfig> make_safekeepers(uint64_t count, uint16_t first_pg_port, uint16_t first_http_port);

// Returns a description of the storage daemon that uses this port, such as "safekeeper 2's HTTP".
std::optional<std::string> port_owner(const ClusterConfig& config, uint16_t port);

// Returns kInvalid if two components of the cluster would use the same port. The error names both components.
Status check_ports_differ(const ClusterConfig& config);

// Convert between ClusterConfig and the text of config.json. encode_config() omits `tenants`, `default_tenant` and
// `deletions`, which are stored in control.db.
std::string encode_config(const ClusterConfig& config);
Result<ClusterConfig> decode_config(std::string_view text);
}  // namespace helium::state
