#include "control/core/computes/compute_launch.h"

#include <signal.h>

#include "control/core/computes/assignments.h"
#include "control/core/computes/compute_stop.h"
#include "control/core/computes/frozen_endpoints.h"
#include "control/core/computes/node_calls.h"
#include "control/core/endpoints/endpoint_keys.h"
#include "control/core/endpoints/registration.h"
#include "control/core/endpoints/system_settings.h"
#include "control/store/endpoint_records.h"
#include "node/endpoints/compute_host.h"
#include "node/endpoints/compute_messages.h"
#include "control/core/computes/replaced_primaries.h"

namespace helium::control {
namespace {

// Stores the assignment and the launch in one commit. Returns the assignment.
Result<Assignment> store_assigned_launch(const state::Cluster& cluster, const Endpoint& endpoint, uint64_t number,
                                         std::vector<state::Document> writes) {
  HELIUM_ASSIGN(const state::WorkLock lock, lock_assignment_record(cluster, endpoint.name));
  HELIUM_ASSIGN(const std::optional<Assignment> before, load_assignment(cluster, endpoint.name));
  const Assignment assignment = assignment_for_launch(
      before,
      {endpoint.name, to_string(endpoint.tenant), to_string(endpoint.timeline), node_of(cluster.config, endpoint)},
      number);
  std::ranges::move(launch_documents(endpoint, number), std::back_inserter(writes));
  writes.push_back(assignment_document(assignment));
  for (state::Document& each : platform_documents(cluster, endpoint)) writes.push_back(std::move(each));
  HELIUM_TRY(cluster.state().put(writes));
  return assignment;
}

}  // namespace

Result<node::LaunchedCompute> launch_compute(const state::Cluster& cluster, const Endpoint& endpoint, bool takes_over,
                                             const std::vector<std::string>& flags,
                                             std::optional<uint64_t> latest_term) {
  HELIUM_TRY(stop_frozen_before_launch(cluster, endpoint));
  HELIUM_TRY(drop_stale_role_caches(cluster, endpoint));
  HELIUM_ASSIGN(std::vector<state::Document> writes, wait_for_replaced_primaries(cluster, endpoint));
  const state::NodeId node = node_of(cluster.config, endpoint);
  const bool is_own_node = node == cluster.config.own_node;
  node::ComputeOrder order{.action = node::ComputeAction::kStart,
                           .name = endpoint.name,
                           .flags = flags,
                           .needs_sandbox = cluster.config.isolation.enabled};
  HELIUM_ASSIGN(order.registration, build_registration(cluster, endpoint, {}));
  if (is_own_node) {
    HELIUM_TRY(sync_system_settings(cluster, endpoint));
  } else {
    HELIUM_ASSIGN(order.system_settings, stored_system_settings(cluster, endpoint.name));
  }
  HELIUM_ASSIGN(const uint64_t last, last_start_number(cluster, endpoint.name));
  HELIUM_ASSIGN(order.start_number, choose_start_number(cluster, endpoint, last, latest_term));
  if (cluster.config.auth) {
    HELIUM_ASSIGN(const auth::Keyring keys, state::open_keys(cluster));
    order.credentials =
        auth::encode_credentials(keys.credentials_for(node::compute_claims(endpoint, order.start_number, node)));
  }
  HELIUM_ASSIGN(const Assignment assignment,
                store_assigned_launch(cluster, endpoint, order.start_number, std::move(writes)));
  order.first_start = assignment.first_start;
  // After a move, the cache is empty.
  if (assignment.needs_start && flags.empty()) order.flags.emplace_back("--prewarm");
  if (is_own_node) {
    add_to_password_file(cluster, endpoint);
    return node::start_assigned_compute(cluster, order, takes_over);
  }
  HELIUM_ASSIGN(const node::ComputeReply reply, send_compute_order(cluster, node, order, kComputeChangeTimeout));
  return node::LaunchedCompute{static_cast<pid_t>(reply.pid), reply.log_offset, {}, {}};
}

}  // namespace helium::control
