// What `helium` remembers about one cluster: addresses in .helium/config.json; tenants and branches in control.db.
//
// A daemon listens on `host` and its ports, and `helium` itself talks to it there. Other daemons may have to take another
// way (address translation, a container's published ports, a proxy): then the daemon has an *advertised* address beside
// it, and memberships, the broker and endpoint.json name that one. Set by editing config.json (src/cli/README.md).
//
// Plain values. Encoding is JSON with a format_version; decode errors are kCorrupt and kTooNew.

#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "base/ids.h"
#include "base/lsn.h"
#include "base/result.h"
#include "cluster/project.h"
#include "io/net.h"
#include "store/location.h"

namespace helium::cluster {

inline constexpr int kConfigFormatVersion = 3;  // 1 had one pageserver; 2 had the tenants, and no `auth`
inline constexpr int kDefaultPgVersion = 15;

// What a branch without an ancestor begins as: an empty PostgreSQL cluster.
struct NewCluster {
  int pg_version = kDefaultPgVersion;
  std::optional<bool> data_checksums = std::nullopt;  // none: as the version's initdb does, on from 18
};

// Where others reach a safekeeper.
struct SafekeeperAddress {
  std::string host;
  uint16_t pg_port = 0;
  uint16_t http_port = 0;
  friend bool operator==(const SafekeeperAddress&, const SafekeeperAddress&) = default;

  HostPort pg() const { return {host, pg_port}; }
  HostPort http() const { return {host, http_port}; }
};

// Active ones become members of new timelines. A spare one waits to replace another (`helium safekeeper replace`), and
// then that one is retired: it stays in the list, so that nobody ever gets its id again.
enum class SafekeeperRole { kActive, kSpare, kRetired };

struct SafekeeperConfig {
  uint64_t id = 0;
  uint16_t pg_port = 0;
  uint16_t http_port = 0;
  std::optional<SafekeeperAddress> advertised = std::nullopt;  // if it is not host and the ports above
  SafekeeperRole role = SafekeeperRole::kActive;
  friend bool operator==(const SafekeeperConfig&, const SafekeeperConfig&) = default;
};

struct PageserverConfig {
  uint64_t id = 1;
  uint16_t port = 64000;
  uint16_t http_port = 9898;
  std::optional<HostPort> advertised;
  std::string disk_budget, memory_budget, job_budget;  // like "100GB"; empty: what it does by itself
  friend bool operator==(const PageserverConfig&, const PageserverConfig&) = default;
};

// What a timeline was ordered with, while it is being created: whoever was interrupted left enough to go on.
struct Creation {
  std::optional<bool> data_checksums;  // of one without an ancestor
  Lsn ancestor_lsn;                    // of a branch
  bool exact = false;
  friend bool operator==(const Creation&, const Creation&) = default;
};

struct TimelineConfig {
  TimelineId id;
  std::string branch_name;
  std::optional<TimelineId> ancestor_id;
  Lsn start_lsn;  // of a branch: where it leaves its ancestor; else the end of its initdb
  int pg_version = kDefaultPgVersion;
  std::string system_id;  // decimal, as PostgreSQL prints it
  uint32_t generation = 1;
  std::vector<uint64_t> members;       // safekeepers that form the quorum
  std::vector<uint64_t> confirmed_by;  // members that have created it, and so are never told to again
  std::optional<Creation> creation;    // not done yet: start_lsn and system_id are not known
  std::string parent_name;             // where a reset or restore has made it differ from its ancestor's; its own: none
  Branch branch{};
  bool awaits_catalog = false;  // its roles are not yet as the API tells (control/catalog.h)
  friend bool operator==(const TimelineConfig&, const TimelineConfig&) = default;

  // A branch comes into being at the safekeepers when its first endpoint starts. Nobody writes before a majority has it.
  bool has_wal() const { return confirmed_by.size() > members.size() / 2; }
  // A branch of it, without a name: the same PostgreSQL cluster in another life.
  TimelineConfig offshoot(const TimelineId& new_id, const Creation& order) const {
    return {.id = new_id, .ancestor_id = id, .pg_version = pg_version, .system_id = system_id, .creation = order};
  }
};

struct TenantConfig {
  TenantId id;
  std::vector<TimelineConfig> timelines;
  uint64_t pageserver = 1;            // that has it
  std::optional<uint64_t> moving_to;  // a migration has begun, and its computes have not all changed over
  std::set<uint64_t> left_at;         // other pageservers that may still have it on their disks
  Project project{};
  friend bool operator==(const TenantConfig&, const TenantConfig&) = default;

  void begin_move(uint64_t to);  // in place of one that is unfinished
  void arrive();                 // `moving_to` has attached it
  bool needs_pageserver(uint64_t which) const {
    return pageserver == which || moving_to == which || (moving_to && left_at.contains(which));
  }
  const TimelineConfig* find_branch(std::string_view branch_name) const;
  TimelineConfig* find_timeline(const TimelineId& id);
  const TimelineConfig* find_timeline(const TimelineId& id) const;
};

// Where a daemon faces users; its status and metrics are at the cluster's `host`. Ports that nobody chose give way to other
// programs.
struct FrontPorts {
  uint16_t port = 0, http_port = 0;
  std::string host = "127.0.0.1";
  bool are_chosen = false;
  friend bool operator==(const FrontPorts&, const FrontPorts&) = default;
};

struct ControlConfig {
  FrontPorts listen{7480, 7481};
  uint32_t recovery_seconds = 7 * 86400;                                      // from a deletion by the API to the purge
  uint32_t projects_max = 1000, branches_max = 10'000, endpoints_max = 2000;  // by the API; the last two of each project
  friend bool operator==(const ControlConfig&, const ControlConfig&) = default;
};

struct ProxyConfig {
  FrontPorts listen{4432, 4433};
  std::string domain = "helium.localhost";  // an endpoint's host is ID.DOMAIN
  std::string tls_cert, tls_key;            // empty: it makes its own
  bool allow_superusers = false;            // superusers other than cloud_admin may log in through the proxy
  friend bool operator==(const ProxyConfig&, const ProxyConfig&) = default;
};

struct ClusterConfig {
  std::string cluster_id;  // 32 hex digits, made by init; empty in a cluster of an earlier release until it starts
  std::string host = "127.0.0.1";
  uint16_t broker_port = 50051;
  uint16_t broker_http_port = 50052;
  std::optional<HostPort> advertised_broker;
  std::vector<PageserverConfig> pageservers{PageserverConfig()};  // never empty; has all that tenants name
  uint64_t last_pageserver_id = 1;  // claims name their owner by it, so none is given twice
  std::vector<SafekeeperConfig> safekeepers;
  uint16_t endpoint_port = 55432;  // of the first endpoint; its HTTP port is the next one
  std::string pg_distrib_dir;      // holds vNN/bin/postgres; empty: Debian's directories
  bool auth = false;               // docs/security.md; off in a cluster of an earlier release
  bool pgpass = false;             // an endpoint's start puts cloud_admin's password into the user's password file
  bool check_redo = false;         // the pageserver compares its redo with PostgreSQL's page images
  std::string object_store;        // a folder or s3://BUCKET/PREFIX; empty: object_store in the cluster's folder; "none": none
  S3Access s3;
  std::optional<uint64_t> keep_wal_mb, evict_idle_after;  // for the safekeepers; unset: what they do by themselves
  std::optional<uint64_t> disk_reserve_bytes;  // see disk_reserve.h; unset: by the size of the disk
  std::optional<uint64_t> temp_limit_bytes;    // for endpoints without a limit of their own; unset: by the disk
  ControlConfig control;
  ProxyConfig proxy;
  std::optional<TenantId> default_tenant;
  std::vector<TenantConfig> tenants;
  std::vector<TenantTimelineId> deletions;  // that not all safekeepers have heard of
  friend bool operator==(const ClusterConfig&, const ClusterConfig&) = default;

  HostPort broker() const { return {host, broker_port}; }
  HostPort broker_http() const { return {host, broker_http_port}; }

  // The way that other daemons take.
  HostPort broker_for_others() const { return advertised_broker.value_or(broker()); }
  HostPort address_for_others(const PageserverConfig& pageserver) const {
    return pageserver.advertised.value_or(HostPort{host, pageserver.port});
  }
  SafekeeperAddress address_for_others(const SafekeeperConfig& safekeeper) const {
    return safekeeper.advertised.value_or(SafekeeperAddress{host, safekeeper.pg_port, safekeeper.http_port});
  }

  Status add_pageserver(PageserverConfig pageserver);           // as the last, with a new id. kInvalid: its budgets
  Result<PageserverConfig> find_pageserver(uint64_t id) const;  // kNotFound names those that there are
  PageserverConfig pageserver_of(const TenantId& tenant) const;  // the first one, of a tenant that is not known
  std::string pageserver_name(uint64_t id) const;                // "pageserver 2"; "the pageserver" if it is alone
  std::vector<TenantId> tenants_at(uint64_t pageserver_id) const;
  std::vector<uint64_t> emptiest_pageservers() const;  // all, those with the fewest tenants first

  const SafekeeperConfig* find_safekeeper(uint64_t id) const;
  SafekeeperConfig* find_safekeeper(uint64_t id);
  // Those that new timelines are made at.
  std::vector<uint64_t> active_safekeepers() const;
  TenantConfig* find_tenant(const TenantId& id);
  const TenantConfig* find_tenant(const TenantId& id) const;
  TimelineConfig* find_timeline(const TenantTimelineId& id);
  const TimelineConfig* find_timeline(const TenantTimelineId& id) const;
  void forget_tenant(TenantId id);
};

std::string new_cluster_id();

// Safekeepers 1 to `count` on consecutive ports.
std::vector<SafekeeperConfig> make_safekeepers(uint64_t count, uint16_t first_pg_port, uint16_t first_http_port);

// Which part of the cluster's storage has this port: "safekeeper 2's HTTP".
std::optional<std::string> port_owner(const ClusterConfig& config, uint16_t port);

// kInvalid when two parts of the cluster would share a port; names both.
Status check_ports_differ(const ClusterConfig& config);

// Tenants, the default one and deletions are not encoded; those of an earlier format are decoded.
std::string encode_config(const ClusterConfig& config);
Result<ClusterConfig> decode_config(std::string_view text);

}  // namespace helium::cluster
