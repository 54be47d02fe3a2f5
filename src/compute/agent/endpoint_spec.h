// EndpointSpec is the configuration of a compute. The control plane writes it as endpoint.json into the endpoint's
// directory.
//
// The fields are documented in docs/protocols/compute_spec.md. Unknown fields are ignored, so that an older compute_ctl
// can read a newer file.
// Errors: the parsers return kInvalid and name the bad field. Threads: any.

#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/cluster_identity.h"
#include "common/base/ids.h"
#include "common/base/lsn.h"
#include "common/base/result.h"
#include "compute/agent/pages/shard_routes.h"
#include "compute/agent/wal/backpressure.h"
#include "common/io/net.h"
#include "common/wire/endpoint_mode.h"
#include <optional>

namespace helium::agent {

struct SafekeeperAddress {
  uint64_t id = 0;
  HostPort wal;   // Address of the WAL service.
  HostPort http;  // Address of the management API.
  friend bool operator==(const SafekeeperAddress&, const SafekeeperAddress&) = default;
};

// Warm start options of one compute_ctl process. They come from its arguments and environment, not from the file.
struct WarmStartOptions {
  bool starts_cold = false;  // Ignore a saved cache, and prewarm only if `prewarms` is set.
  bool prewarms = false;     // Always fetch the timeline's frequently used blocks after the start.
  bool saves_cache = true;   // Save the list of hot blocks, and the cache at a clean stop.
};

// Limits on the disk space of temporary files and of the cache. They come from the agent's command line. See
// vfs::CacheOptions.
struct DiskLimits {
  uint64_t temporary_limit_bytes = 0;
  uint64_t disk_reserve_bytes = 0;
  friend bool operator==(const DiskLimits&, const DiskLimits&) = default;
};

// What the members of helium_owner may do (postgres/owner_role.h).
struct OwnerRights {
  bool applies_at_start = false;    // False for a branch that has only the operator's roles, which Helium leaves alone.
  bool adopts_first_owner = false;  // When helium_owner is created, the owner of the oldest database becomes a member.
  bool replication = false;
  bool superuser = false;
};

// How a primary adopts the data that an outside server wrote (adoption/adoption.h).
struct Adoption {
  bool is_cutover =
      false;  // The timeline replaces that server, so it keeps its passwords, jobs and prepared transactions.
  bool needs_reindex = false;  // That server had other versions of the collations.
};

struct EndpointSpec {
  // The Helium cluster that owns the storage. It is unset if endpoint.json names none.
  ClusterIdentity cluster;
  std::string name;
  TenantTimelineId timeline;
  std::string branch_name;
  EndpointMode mode = EndpointMode::kPrimary;
  Lsn lsn;                                // Static endpoints only: the LSN to read at.
  std::vector<HostPort> pageserver_apis;  // Read-only endpoints only: the pageserver APIs that grant leases.
  std::vector<HostPort> primary_apis;     // Standbys only: the agents that may be the timeline's primary.
  std::vector<HostPort> standby_apis;     // Primaries only: the agents of the timeline's standbys, running or not.
  int pg_version = 0;                     // Major version.
  HostPort pg_address;                    // where PostgreSQL listens; without a host, only on its Unix socket
  HostPort http_address;                  // where compute_ctl listens, which may be a Unix socket
  std::string host;                       // the address of this machine
  ShardRoutes shard_routes;
  ByLag<LagLimit> lag_limits = kDefaultLagLimits;
  uint64_t cache_bytes = 0;  // The disk space that the cache may use. 0 derives it from the free disk space.
  WarmStartOptions warm_start;
  DiskLimits disk_limits{};
  // The cgroup's file with the memory limit, from a command line argument. It is empty if the endpoint has no limits.
  std::string memory_limit_file{};
  // The lock file through which a new primary finds older primaries on this machine (primary_lock.h). A command line
  // argument names it, and it stays open until compute_ctl exits.
  int primary_lock_fd = -1;
  double suspend_timeout_seconds = 0;  // Idle time after which the endpoint suspends. 0 means never.
  // Static endpoints only: accept the clients that the proxy has authenticated without checking their passwords. The
  // endpoint shows a past LSN, so the passwords in its own catalog may be outdated.
  bool trusts_proxy = false;
  std::vector<SafekeeperAddress> safekeepers;
  uint32_t generation = 1;                      // Generation of the timeline's safekeeper membership.
  std::string pg_bin_dir;                       // Directory that contains the postgres binary.
  std::map<std::string, std::string> settings;  // the user's PostgreSQL settings, names in lower case
  std::vector<std::string> extensions;          // The extensions that PostgreSQL treats as trusted.
  OwnerRights owner_rights;
  bool will_clear_secrets = false;  // The cache prefetches more catalogs, and the owners' rights wait for that step.
  std::optional<Adoption> adoption;
  std::string egress = "none";  // The policy for a sandbox (common/sandbox/egress.h).
};

Result<EndpointSpec> parse_endpoint_spec(std::string_view json);
// Parses {"seconds": n}.
Result<double> parse_suspend_timeout(std::string_view json);
// Parses a field of a JSON object as a list of "host:port". Returns an empty list if the field is missing.
Result<std::vector<HostPort>> parse_addresses(std::string_view json, const char* field);

}  // namespace helium::agent
