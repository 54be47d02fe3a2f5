// Implements `helium cluster isolate`.

#include "common/base/output.h"
#include "common/state/endpoint.h"
#include "control/admin/changes.h"
#include "control/admin/commands.h"
#include "control/core/catalog/catalog.h"
#include "control/core/computes/compute_stop.h"
#include "control/core/computes/node_calls.h"
#include "control/core/endpoints/registration.h"
#include "control/core/endpoints/system_settings.h"
#include "control/nodes/orders.h"
#include "control/store/endpoint_records.h"
#include "node/daemons/daemons.h"
#include "node/endpoints/compute_messages.h"
#include "node/endpoints/isolation.h"
#include "node/endpoints/local_limits.h"

namespace helium::admin {
namespace {

constexpr Timeout kIsolationStepTimeout = std::chrono::seconds(30);

Status turn_isolation_on(state::ClusterConfig& config) {
  config.isolation.enabled = config.compute_limits.enabled = true;
  return {};
}

// Without sandboxes, PostgreSQL's user owns an endpoint's directory. The agent of a sandbox works there as root, so it
// must find nothing that a tenant may have left.
Status discard_local_files(state::Cluster& cluster, const state::Endpoint& listed) {
  (void)control::save_observed_catalog(cluster, listed);  // The next start reads the roles and databases again.
  HELIUM_TRY(control::import_system_settings(cluster, listed));
  HELIUM_TRY(control::end_assignment(cluster, listed, /*removes_files=*/true));
  std::filesystem::remove_all(cluster.endpoint_files(listed.name).dir);
  HELIUM_ASSIGN(const state::ClusterLock lock, cluster.take_lock());
  HELIUM_TRY(cluster.load(listed.tenant));
  Result<state::Endpoint> endpoint = control::find_endpoint(cluster, listed.name);
  if (!endpoint) return endpoint.error().code == ErrorCode::kNotFound ? Status() : fail(endpoint.error());
  endpoint->pg_port = endpoint->http_port = 0;
  endpoint->has_fixed_ports = false;
  return control::store_endpoint(cluster, *endpoint);
}

// The setting is stored last, and nothing can be launched meanwhile. So even after a crash, no endpoint runs without
// a sandbox in a cluster that has the setting.
Status stop_endpoints_and_isolate(state::Cluster& cluster) {
  HELIUM_ASSIGN(const state::WorkLock launches, state::lock_launches(cluster, state::WorkLock::Mode::kExclusive));
  HELIUM_TRY(cluster.load());
  HELIUM_ASSIGN(const std::vector<state::Endpoint> endpoints, control::load_endpoints(cluster));
  HELIUM_TRY(control::stop_computes(cluster, endpoints, node::StopMode::kFast, kIsolationStepTimeout));
  for (const state::Endpoint& endpoint : endpoints) HELIUM_TRY(discard_local_files(cluster, endpoint));
  for (const state::NodeConfig& node : cluster.config.nodes) {  // Ending an assignment tolerates a silent node.
    if (node.id == cluster.config.own_node) continue;
    HELIUM_ASSIGN(const node::ComputeReply listed, control::list_computes_on(cluster, node, /*is_complete=*/false));
    if (std::ranges::any_of(listed.computes, &node::ListedCompute::is_running))
      return fail(ErrorCode::kUnavailable, fmt::format("node {} still runs an endpoint", node.name),
                  "Run the command again.");
  }
  HELIUM_TRY(cluster.update([&](state::ClusterConfig& config) -> Status {
    HELIUM_ASSIGN(const std::vector<state::Document> stored, cluster.state().list_all(state::kEndpointKind));
    std::set<std::string> names;
    for (const state::Endpoint& each : endpoints) names.insert(each.name);
    for (const state::Document& each : stored) {
      if (!names.contains(each.id))
        return fail(ErrorCode::kExists, fmt::format("endpoint '{}' is new or cannot be read", each.id),
                    "Run the command again.");
    }
    return turn_isolation_on(config);
  }));
  return nodes::wait_for_nodes(cluster, kIsolationStepTimeout);
}

}  // namespace

Status isolate_cluster(state::Cluster& cluster, const Confirmation& confirmed) {
  if (!cluster.config.isolation.enabled) {
    state::ClusterConfig planned = cluster.config;
    HELIUM_TRY(turn_isolation_on(planned));
    Status supported = node::check_isolation_supported(planned, cluster.dir());
    if (supported) supported = node::check_limits_supported(planned);
    if (!supported)
      supported.error().hint = "Nothing was changed. docs/operations/isolation.md lists the requirements.";
    HELIUM_TRY(supported);
    HELIUM_TRY(nodes::wait_for_nodes(cluster, kIsolationStepTimeout));
    const std::string effects =
        "Sandboxes cannot be turned off again. They block outgoing connections, and each reserves memory and "
        "disk space, so fewer endpoints may fit. See docs/operations/isolation.md.";
    HELIUM_TRY(check_deletion_is_confirmed(
        confirmed, "the rows of all unlogged tables, and the logs and TCP ports of all endpoints", effects));
    HELIUM_TRY(stop_endpoints_and_isolate(cluster));
  }
  print_line("Each endpoint now starts in its own sandbox.");
  print_line(
      "Run 'helium restart' on each machine. That starts the endpoints that never sleep, and applies 'sandbox-lag-limit'.");
  return {};
}

}  // namespace helium::admin
