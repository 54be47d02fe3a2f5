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
#include "common/state/config.h"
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
// Starts the storage daemons and the control plane. If `with_endpoints` is set, also starts helium_node, the proxy, and
// the endpoints that were running when the cluster stopped.
Status start_cluster(bool with_endpoints);
// Tells the user what to do after `helium start`.
Status print_next_steps();
Status stop_cluster(node::StopMode mode);
Status cluster_status(bool as_json);
// Starts the control plane and the proxy, or only the one named by `only`.
Status start_front(state::Cluster& cluster, std::string_view only = "");

// These two functions exec another program, so they return only on failure.
Status fsck_tenant(const std::string& tenant_id);
Status dump_layers(std::vector<std::string> files, bool with_entries);
// Starts an endpoint of this machine, and prints when each step of the start finished.
Status start_endpoint_with_timing(const std::string& name, bool take_over, control::CacheStartOptions cache_options);

// These three functions act on all pageservers if `id` is unset.
Status start_pageserver(std::optional<uint64_t> id);
Status stop_pageserver(std::optional<uint64_t> id, node::StopMode mode);
Status pageserver_status(std::optional<uint64_t> id);
Status list_pageservers(bool as_json);

// Calls admin::update_started_storage() if the leader runs on this machine. Otherwise `helium start` or the controller
// does that work.
Status report_storage_start(const state::Cluster& cluster, std::optional<uint64_t> safekeeper);

Status start_safekeeper(uint64_t id);
Status stop_safekeeper(uint64_t id, node::StopMode mode);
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
