// The commands of `helium`, one function each: they print what the user sees and return one-line errors.
// arguments_*.cc turn arguments into these calls. Blocking; each call is one run of the program.

#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/result.h"
#include "cluster/config.h"
#include "control/endpoint_start.h"
#include "storage_client/branch_point.h"

namespace helium::cli {

using namespace control;

struct InitOptions {
  ClusterConfig config;  // ports, distribution; pageservers and safekeepers are made from what follows
  uint64_t pageserver_count = 1;
  PageserverConfig pageserver;  // the first; the others have the next ports
  uint64_t safekeeper_count = 3;
  uint16_t safekeeper_port = 5454;
  uint16_t safekeeper_http_port = 7676;
};
Status init_cluster(InitOptions options);
// Storage; then the control plane, the proxy, and the endpoints that ran when it ended.
Status start_cluster(bool with_endpoints);
Status stop_cluster(StopMode mode);
Status cluster_status(bool as_json);
// Of the control plane and the proxy, the one with this name, or both.
Status start_front(Cluster& cluster, std::string_view only = "");

struct TenantCreateOptions {
  std::string tenant_id;    // "": a new one
  std::string timeline_id;  // "": a new one
  NewCluster cluster;
  bool set_default = false;
  std::optional<uint64_t> pageserver;  // none: the emptiest
};
Status create_tenant_command(const TenantCreateOptions& options);
Status list_tenants(bool as_json);
Status set_default_tenant(const std::string& tenant_id);

struct TimelineCreateOptions {
  std::string tenant_id;  // "": the default one
  std::string timeline_id;
  std::string branch_name;
  NewCluster cluster;
};
Status create_timeline_command(const TimelineCreateOptions& options);

struct BranchOptions {
  std::string tenant_id;
  std::string timeline_id;
  std::string branch_name;
  std::string ancestor_branch_name = "main";
  Moment moment;
};
Status branch_timeline(Cluster& cluster, const BranchOptions& options);
// Writes a branch down, with its ancestor's roles, and makes it so. Call under the cluster's lock.
Status add_branch(Cluster& cluster, const TenantTimelineId& id, const std::string& name, const BranchPoint& point,
                  std::optional<TimelineId> replaced = std::nullopt);
Status list_timelines(const std::string& tenant_id, bool as_json);
Status rebuild_timeline(const std::string& branch_name, const std::string& tenant_id);

struct BranchName {
  std::string tenant_id;  // "": the default one
  std::string name;       // "": all, for commands that take several
};
Status delete_timeline_command(const BranchName& which);
Status promote_timeline(const BranchName& which);
Status set_timeline_archived(const BranchName& which, bool archived);
Status delete_tenant_command(const std::string& tenant_id);
Status set_tenant_attached(const std::string& tenant_id, bool attached);
struct RestoreOptions {
  BranchName branch;
  bool to_parent = false;  // a reset
  std::string from;        // else: whose history; "": its own
  Moment moment;
};
Status restore_timeline(const RestoreOptions& options);

struct TenantConfigOptions {
  std::string tenant_id;
  std::optional<std::string> pitr_interval, pitr_max_size;  // as typed; neither: they are shown
  bool as_json = false;
};
Status configure_tenant(const TenantConfigOptions& options);
enum class Tidy { kGc, kCompact, kImages };
Status tidy_tenant(const BranchName& which, Tidy tidy);
Status show_lsn_at(const BranchName& which, const std::string& time);
Status show_sizes(const BranchName& which, bool as_json);
Status evict_timeline(const BranchName& which);
// Both become another program: they return only when they fail.
Status fsck_tenant(const std::string& tenant_id);
Status dump_layers(std::vector<std::string> files, bool with_entries);

struct EndpointCreateOptions {
  std::string name;
  std::string tenant_id;
  std::string branch_name = "main";
  Moment moment;  // of a static endpoint
  bool hot_standby = false;
  std::optional<int> pg_version;  // none: that of the branch
  std::optional<uint16_t> pg_port;
  std::optional<uint16_t> http_port;
  std::vector<std::string> settings;  // "name=value"
  std::vector<std::string> backpressure;  // "received=64MB:512MB"
  std::string cache_size;                 // "1GB", "auto"
  std::string temp_limit{};               // the same
};
Status create_endpoint(Cluster& cluster, const EndpointCreateOptions& options);
struct EndpointSetOptions {
  std::string name;
  std::vector<std::string> settings;  // "name=value"
  std::vector<std::string> unset;     // names
  std::vector<std::string> backpressure;
  std::string cache_size;
  std::string temp_limit{};
  std::optional<uint16_t> pg_port;
  std::optional<uint16_t> http_port;
};
// What is stored of it; in force from its next start on.
Status set_endpoint(const EndpointSetOptions& options);
// take_over: also when another endpoint serves the branch, which is ended by it.
Status start_endpoint(const std::string& name, bool take_over, StartWarmth warmth);
Status time_start(const std::string& name, bool take_over, StartWarmth warmth);  // the same, and when each step was done
// One endpoint of each branch: the one that ran, else the first by name. A branch that is served is left alone.
Status start_all_endpoints();
Status restart_endpoint(const std::string& name, StopMode mode, StartWarmth warmth);
Status stop_endpoint(const std::string& name, StopMode mode, bool destroy);
Status endpoint_status(const std::string& name, bool as_json);
Status list_endpoints(const std::string& tenant_id, bool as_json);

struct VerifyOptions {
  std::string name;       // of an endpoint or of a branch
  std::string tenant_id;  // of a branch; "": the default one
  std::string from_lsn;   // "": the branch's start
  std::string to_lsn;     // "": its end
  bool records = true;    // the stored WAL's check images
  bool pages = true;      // stored pages, and a running compute's
  bool as_json = false;
};
// kCorrupt: something differs; the report was printed.
Status verify_command(const VerifyOptions& options);

// Without an id: all.
Status start_pageserver(std::optional<uint64_t> id);
Status stop_pageserver(std::optional<uint64_t> id, StopMode mode);
Status pageserver_status(std::optional<uint64_t> id);
Status list_pageservers(bool as_json);
// Ports that are 0 are found, budgets that are empty are those of the newest pageserver.
Status add_pageserver(PageserverConfig wanted);
Status remove_pageserver(uint64_t id);
// All its tenants move away; without `to`, each to the emptiest one that answers.
Status drain_pageserver(uint64_t id, std::optional<uint64_t> to);
Status migrate_tenant_command(const std::string& tenant_id, uint64_t to);

Status start_safekeeper(uint64_t id);
Status stop_safekeeper(uint64_t id, StopMode mode);
Status list_safekeepers(bool as_json);
struct SafekeeperOptions {
  uint64_t id = 1;
  std::string tenant_id;  // of the branch whose name `timeline` is; "": the default one
  std::string timeline;   // id or name of a branch; "": all
  bool as_json = false;
};
Status safekeeper_status(const SafekeeperOptions& options);
// Both become another program: they return only when they fail.
Status dump_safekeeper(const SafekeeperOptions& options);
Status verify_safekeeper(const SafekeeperOptions& options);
Status start_broker();
Status stop_broker(StopMode mode);
Status broker_status();

}  // namespace helium::cli
