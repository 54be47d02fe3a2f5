// The commands of `helium`, one function each. They print their output and return one-line errors. The files
// arguments_*.cc translate command-line arguments into these calls. Every call blocks, and corresponds to one run of
// the program.

#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "common/base/result.h"
#include "control/clients/branch_point.h"
#include "control/core/endpoints/endpoint_start.h"
#include "control/core/safekeeper_change.h"
#include "control/state/config.h"
#include "node/daemons/daemons.h"

namespace helium::cli {

struct InitOptions {
  // It has the first pageserver, and no safekeeper. Further daemons use the next higher port numbers.
  state::ClusterConfig config;
  uint64_t pageserver_count = 1;
  uint64_t safekeeper_count = 3;
  uint16_t safekeeper_port = 5454;
  uint16_t safekeeper_http_port = 7676;
  std::string isolation;       // "none", "tenants", or empty for the default.
  bool is_only_first = false;  // If true, init fails if the object store already has a cluster.
};
Status init_cluster(InitOptions options);
// Starts the storage daemons. If `with_endpoints` is set, also starts the control plane, the proxy, and the endpoints
// that were running when the cluster stopped.
Status start_cluster(bool with_endpoints);
// Tells the user what to do after `helium start`.
Status print_next_steps();
Status stop_cluster(node::StopMode mode);
Status cluster_status(bool as_json);
// Starts the control plane and the proxy, or only the one named by `only`.
Status start_front(state::Cluster& cluster, std::string_view only = "");

struct TenantCreateOptions {
  std::string tenant_id;    // Empty to generate an id.
  std::string timeline_id;  // Empty to generate an id.
  state::InitdbOptions cluster;
  bool set_default = false;
  // The id of the pageserver that will own the tenant. If unset, the pageserver with the fewest tenants is chosen.
  std::optional<uint64_t> pageserver;
};
Status create_tenant_command(const TenantCreateOptions& options);
Status list_tenants(bool as_json);
Status set_default_tenant(const std::string& tenant_id);

struct TimelineCreateOptions {
  std::string tenant_id;  // Empty for the default tenant.
  std::string timeline_id;
  std::string branch_name;
  state::InitdbOptions cluster;
};
Status create_timeline_command(const TimelineCreateOptions& options);

struct BranchOptions {
  std::string tenant_id;
  std::string timeline_id;
  std::string branch_name;
  std::string ancestor_branch_name = "main";
  clients::PointInTime moment;
};
Status branch_timeline(state::Cluster& cluster, const BranchOptions& options);
Status list_timelines(const std::string& tenant_id, bool as_json);
Status rebuild_timeline(const std::string& branch_name, const std::string& tenant_id);

struct BranchSelector {
  std::string tenant_id;  // Empty for the default tenant.
  std::string name;       // Empty for all branches, in commands that accept several.
};
Status delete_timeline_command(const BranchSelector& selector);
Status promote_timeline(const BranchSelector& selector);
Status set_timeline_archived(const BranchSelector& selector, bool archived);
Status delete_tenant_command(const std::string& tenant_id);
Status set_tenant_attached(const std::string& tenant_id, bool attached);
struct RestoreOptions {
  BranchSelector branch;
  // If true, the branch is reset to its parent branch (`timeline reset`) instead of being restored.
  bool to_parent = false;
  // The name of the branch to restore from. If empty, the branch is restored from its own history.
  std::string from;
  clients::PointInTime moment;
};
Status restore_timeline(const RestoreOptions& options);

struct TenantConfigOptions {
  std::string tenant_id;
  // The new retention limits, as the user typed them. If both are unset, the command only prints the current limits.
  std::optional<std::string> pitr_interval, pitr_max_size;
  bool as_json = false;
};
Status configure_tenant(const TenantConfigOptions& options);
enum class MaintenanceKind { kGc, kCompact, kImages };
Status run_tenant_maintenance(const BranchSelector& selector, MaintenanceKind kind);
Status show_lsn_at(const BranchSelector& selector, const std::string& time);
Status show_sizes(const BranchSelector& selector, bool as_json);
Status evict_timeline(const BranchSelector& selector);
// These two functions exec another program, so they return only on failure.
Status fsck_tenant(const std::string& tenant_id);
Status dump_layers(std::vector<std::string> files, bool with_entries);

// An endpoint's size in compute units. A bound that is not set changes only as far as the other one requires.
struct UnitOptions {
  std::optional<double> min, max;
};
struct EndpointCreateOptions {
  std::string name;
  std::string tenant_id;
  std::string branch_name = "main";
  clients::PointInTime moment;  // If set, the endpoint is read-only and shows the branch as of this time or LSN.
  bool hot_standby = false;
  std::optional<int> pg_version;  // The PostgreSQL major version. If unset, the branch's version is used.
  std::optional<uint16_t> pg_port;
  std::optional<uint16_t> http_port;
  std::vector<std::string> settings;  // PostgreSQL settings, each as "name=value".
  // Limits on how far the pageserver may lag before writes are slowed, each as LAG=SOFT:HARD, such as
  // "received=64MB:512MB". Writes slow down at SOFT and almost stop at HARD.
  std::vector<std::string> backpressure;
  std::string cache_size;    // The size of the endpoint's local page cache, such as "1GB", or "auto".
  std::string temp_limit{};  // The maximum disk space for temporary files, such as "1GB", or "auto".
  UnitOptions units{};
};
Status create_endpoint(state::Cluster& cluster, const EndpointCreateOptions& options);
struct EndpointSetOptions {
  std::string name;
  std::vector<std::string> settings;  // PostgreSQL settings to add or change, each as "name=value".
  std::vector<std::string> unset;     // Names of the settings to remove.
  std::vector<std::string> backpressure;
  std::string cache_size;
  std::string temp_limit{};
  std::optional<uint16_t> pg_port;
  std::optional<uint16_t> http_port;
  UnitOptions units{};
};
// Changes the endpoint's stored configuration. The changes take effect at its next start.
Status set_endpoint(const EndpointSetOptions& options);
// Starts an endpoint. With `take_over`, it starts even if another read-write endpoint is running on the branch, and
// stops that endpoint.
Status start_endpoint(const std::string& name, bool take_over, control::CacheStartOptions cache_options);
// Like start_endpoint(), but also prints when each step of the start finished.
Status start_endpoint_with_timing(const std::string& name, bool take_over, control::CacheStartOptions cache_options);
// Starts one endpoint for each branch: the one that ran last, or else the first by name. Skips branches that a running
// endpoint already serves.
Status start_all_endpoints();
Status restart_endpoint(const std::string& name, node::StopMode mode, control::CacheStartOptions cache_options);
Status stop_endpoint(const std::string& name, node::StopMode mode, bool destroy);
Status endpoint_status(const std::string& name, bool as_json);
Status list_endpoints(const std::string& tenant_id, bool as_json);

struct VerifyOptions {
  std::string name;       // An endpoint name or a branch name.
  std::string tenant_id;  // The tenant, if `name` is a branch. Empty for the default tenant.
  std::string from_lsn;   // Empty for the start of the branch.
  std::string to_lsn;     // Empty for the end of the branch.
  // Whether to replay the stored WAL records and compare each resulting page with the page image that
  // wal_consistency_checking added to the record.
  bool records = true;
  bool pages = true;  // Whether to check the stored pages, and those of a running compute.
  bool as_json = false;
};
// Prints the verification report. Returns kCorrupt if it found a difference.
Status verify_command(const VerifyOptions& options);

// These three functions act on all pageservers if `id` is unset.
Status start_pageserver(std::optional<uint64_t> id);
Status stop_pageserver(std::optional<uint64_t> id, node::StopMode mode);
Status pageserver_status(std::optional<uint64_t> id);
Status list_pageservers(bool as_json);
// Adds and starts a pageserver. A port of 0 selects a free port. If the disk, memory or job budget (a size limit) in
// `requested` is empty, it is copied from the most recently added pageserver.
Status add_pageserver(state::PageserverConfig requested);
Status remove_pageserver(uint64_t id);
// Moves all tenants off a pageserver. If `to` is unset, each tenant goes to the reachable pageserver with the fewest
// tenants.
Status drain_pageserver(uint64_t id, std::optional<uint64_t> to);
Status migrate_tenant_command(const std::string& tenant_id, uint64_t to);

Status start_safekeeper(uint64_t id);
Status stop_safekeeper(uint64_t id, node::StopMode mode);
Status add_safekeeper_command(const control::SafekeeperAddOptions& options);
Status replace_safekeeper_command(const control::SafekeeperReplaceOptions& options);
Status list_safekeepers(bool as_json);
struct SafekeeperOptions {
  uint64_t id = 1;
  std::string tenant_id;  // The tenant, if `timeline` is a branch name. Empty for the default tenant.
  std::string timeline;   // A timeline id or a branch name. Empty for all timelines.
  bool as_json = false;
};
Status safekeeper_status(const SafekeeperOptions& options);
// These two functions exec another program, so they return only on failure.
Status dump_safekeeper(const SafekeeperOptions& options);
Status verify_safekeeper(const SafekeeperOptions& options);
Status start_broker();
Status stop_broker(node::StopMode mode);
Status broker_status();

}  // namespace helium::cli
