// EndpointSpec: what a compute is told: endpoint.json, written by the control plane into the endpoint's folder.
//
// Ownership: a plain value. Errors: parse_endpoint_spec gives kInvalid and names the field. Threads: any.
// The file's fields: docs/protocols/compute_spec.md. Unknown fields are ignored, so that an older compute_ctl reads a
// later file.

#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "base/cluster_identity.h"
#include "base/ids.h"
#include "base/lsn.h"
#include "base/result.h"
#include "compute/backpressure.h"
#include "io/net.h"
#include "wire/endpoint_mode.h"

namespace helium::compute {

struct SafekeeperAddress {
  uint64_t id = 0;
  HostPort wal;   // the WAL service
  HostPort http;  // management
  friend bool operator==(const SafekeeperAddress&, const SafekeeperAddress&) = default;
};

// Of one run of compute_ctl: from its arguments and environment, not from the file.
struct Warmth {
  bool starts_cold = false;  // neither a kept cache, nor prewarm unasked
  bool prewarms = false;     // in any case
  bool keeps = true;         // the cache at a clean stop, and the list of hot blocks
};

// These come from the agent's command line. See vfs::CacheOptions.
struct DiskLimits {
  uint64_t temporary_limit_bytes = 0;
  uint64_t disk_reserve_bytes = 0;
  friend bool operator==(const DiskLimits&, const DiskLimits&) = default;
};

struct EndpointSpec {
  ClusterIdentity cluster;  // whose storage it is; unknown in files of an earlier release
  std::string name;
  TenantTimelineId timeline;
  std::string branch_name;
  EndpointMode mode = EndpointMode::kPrimary;
  Lsn lsn;                                // of a static one
  std::vector<HostPort> pageserver_apis;  // of read-only ones: where `pageservers` grant leases
  std::vector<HostPort> primary_apis;     // of a standby: agents of which one may be the timeline's primary
  std::vector<HostPort> standby_apis;     // of a primary: the agents of the timeline's standbys, running or not
  int pg_version = 0;      // major
  HostPort pg_address;     // where PostgreSQL listens
  HostPort http_address;   // where compute_ctl listens
  std::vector<HostPort> pageservers;  // the tenant's; then the one that it is moving to, if any
  ByLag<LagLimit> lag_limits = kDefaultLagLimits;
  uint64_t cache_bytes = 0;  // the budget; 0: by the free disk
  Warmth warmth;
  DiskLimits disk_limits{};
  int primary_lock_fd = -1;  // see primary_lock.h; from the arguments, and open for as long as compute_ctl runs
  double suspend_timeout_seconds = 0;  // it sleeps when it was idle for so long; 0: never
  bool trusts_proxy = false;           // of a point in time: its own passwords are those of the past, and do not count
  std::vector<SafekeeperAddress> safekeepers;
  uint32_t generation = 1;  // of the timeline's membership
  std::string pg_bin_dir;   // holds postgres
  std::map<std::string, std::string> settings;  // the user's PostgreSQL settings, names in lower case
};

Result<EndpointSpec> parse_endpoint_spec(std::string_view json);
// Of {"seconds": n}.
Result<double> parse_suspend_timeout(std::string_view json);
// Of an object that has just the fields which name them.
Result<std::vector<HostPort>> parse_pageservers(std::string_view json);
// Of an object's field that is a list of "host:port"; none if it is missing.
Result<std::vector<HostPort>> parse_addresses(std::string_view json, const char* field);

}  // namespace helium::compute
