#include "control/controller/compute_watch.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/base/log.h"
#include "common/base/output.h"
#include "common/state/endpoint.h"
#include "control/core/branch_rules.h"
#include "control/core/catalog/catalog.h"
#include "control/core/computes/assignments.h"
#include "control/core/computes/compute_stop.h"
#include "control/core/computes/node_calls.h"
#include "control/core/endpoints/endpoint_start.h"
#include "control/core/endpoints/registration.h"
#include "control/core/endpoints/system_settings.h"
#include "control/core/operations/operation_store.h"
#include "control/store/endpoint_records.h"
#include "control/store/state_files.h"

namespace helium::controller {
namespace {

using control::Assignment;
using node::ComputeAction;

Status end_unassigned_compute(const state::Cluster& cluster, state::NodeId node, const node::ListedCompute& listed) {
  const Result<state::Endpoint> endpoint = control::find_endpoint(cluster, listed.name);
  if (!endpoint && endpoint.error().code != ErrorCode::kNotFound) return fail(endpoint.error());
  const state::Endpoint known = endpoint.value_or(state::Endpoint{.name = listed.name});
  control::AssignmentHost host = control::assignment_host(cluster, known);
  if (!endpoint) host.home = 0;
  if (listed.is_running) log::info("ending a compute that is no longer assigned", {{"endpoint", listed.name}});
  return control::end_uncovered_compute(host, node, listed);
}

Status handle_stop(state::Cluster& cluster, const Assignment& assignment) {
  HELIUM_ASSIGN(const state::Endpoint endpoint, control::find_endpoint(cluster, assignment.name));
  HELIUM_TRY(control::record_stop(cluster, endpoint));
  // Under the cluster lock, the list of roles that a suspended endpoint has saved cannot be read from another node.
  return state::is_local(cluster.config, endpoint) ? Status() : control::save_observed_catalog(cluster, endpoint);
}

// Returns true for an endpoint that no client would wake.
bool starts_with_its_node(const state::Cluster& cluster, const node::ListedCompute& listed) {
  const Result<state::Endpoint> endpoint = control::find_endpoint(cluster, listed.name);
  return endpoint && endpoint->autostart &&
         (listed.is_stopped_subscriber || endpoint->api_settings.effective_suspend_timeout_seconds() == 0) &&
         control::check_may_start(cluster, *endpoint);
}

// A suspension clears `autostart` only after the agent has exited.
bool is_being_suspended(const state::Cluster& cluster, const Assignment& assignment) {
  const auto open = control::open_operations(cluster, parse_tenant_id(assignment.tenant).value_or(TenantId()));
  return open && std::ranges::any_of(*open, [&](const control::Operation& each) {
           return each.next_step < each.steps.size() &&
                  each.steps[each.next_step].kind == control::StepKind::kSuspend &&
                  each.steps[each.next_step].endpoint == assignment.name;
         });
}

Status send_registration(state::Cluster& cluster, state::NodeId node, const std::string& name) {
  const Result<state::Endpoint> before = control::find_endpoint(cluster, name);
  if (!before) return {};
  // A takeover needs the lock, so it must not be held during a wait for an agent that hangs.
  if (control::compute_state(cluster, *before) == state::ComputeState::kUnresponsive)
    return fail(ErrorCode::kTimeout, "the agent does not respond");
  // The lock keeps these addresses from replacing those of a later start or failover.
  HELIUM_ASSIGN(const state::WorkLock lock, state::lock_timeline(cluster, before->timeline, Timeout(0)));
  HELIUM_TRY(cluster.refresh());
  const Result<state::Endpoint> endpoint = control::find_endpoint(cluster, name);
  HELIUM_ASSIGN(const std::optional<Assignment> assignment, control::load_assignment(cluster, name));
  if (!endpoint || !assignment || assignment->node != node || assignment->timeline != to_string(endpoint->timeline))
    return {};
  node::ComputeOrder order{.action = ComputeAction::kUpdate, .name = name, .start_number = assignment->last_start};
  HELIUM_ASSIGN(order.registration, control::build_registration(cluster, *endpoint, {}));
  HELIUM_ASSIGN(const node::ComputeReply reply, control::send_compute_order(cluster, node, order));
  // A running agent has missed a change if its node was down at that time.
  if (reply.pid == 0) return {};
  HELIUM_TRY(control::send_pageserver_addresses(cluster, *endpoint));
  return control::send_suspend_timeout(cluster, *endpoint);
}

}  // namespace

Status ComputeWatch::tick(state::Cluster& cluster) {
  HELIUM_ASSIGN(const state::ClusterDir dir, state::ClusterDir::locate());
  control::ComputeNodeRecords records = control::load_compute_nodes(cluster);
  for (const state::NodeConfig& node : cluster.config.nodes) {
    if (!control::may_run_endpoints(node)) continue;
    const auto task = [this, dir, node, &polled = polled_[node.id], is_down = records[node.id].is_down,
                       revision = assignments_revision_] {
      // A node that counts as down gets no orders, although it may respond to these polls.
      if (std::exchange(polled.is_down, is_down) && !is_down) polled.complete_list.make_due();
      if (std::exchange(polled.assignments_revision, revision) != revision || is_down) polled.digest.clear();
      if (poll(dir, node, polled)) return;
      polled.digest.clear();
      polled.complete_list.make_due();
    };
    engine_.queue().submit_if_idle({"node polls", SIZE_MAX}, std::to_string(node.id), task);
  }
  HELIUM_TRY(find_changed_registrations(cluster));
  const MutexLock lock(mutex_);
  std::erase_if(unsent_,
                [&](const auto& each) { return each.second.empty() || !cluster.config.find_node(each.first); });
  for (const auto& [node, names] : unsent_)
    engine_.start_task({"node requests"}, fmt::format("send {}", node),
                       [this, id = node](state::Cluster& own) { send_registrations(own, id); });
  return {};
}

std::optional<std::map<int, std::string>> ComputeWatch::platforms_of(state::NodeId node) const {
  const MutexLock lock(mutex_);
  return platforms_.contains(node) ? std::optional(platforms_.at(node)) : std::nullopt;
}

// While nothing changes, this is one small request, and it does not read the state.
Status ComputeWatch::poll(const state::ClusterDir& dir, const state::NodeConfig& node, PolledNode& polled) {
  const bool is_complete = (polled.has_changed || polled.digest.empty()) && polled.complete_list.is_due();
  HELIUM_ASSIGN(const node::ComputeReply reply, control::list_computes_on(dir, node, is_complete, polled.digest));
  const bool has_restarted = reply.instance != polled.instance;
  if (has_restarted && !is_complete) return fail(ErrorCode::kUnavailable, "the node has restarted");
  if (is_complete) polled.complete_list.on_scanned(reply.computes.size());
  if (is_complete || !reply.platforms.empty()) {
    const MutexLock lock(mutex_);
    platforms_[node.id] = reply.platforms;
  }
  if (!is_complete && reply.digest == polled.digest) return {};
  polled.digest = reply.digest;
  polled.has_changed = !is_complete;
  // The assignments are read after the list. An order is stored before it is sent, so they cover every valid compute.
  HELIUM_ASSIGN(const std::shared_ptr<state::Cluster> cluster, engine_.borrow_cluster());
  Status first_error = compare_with_assignments(*cluster, node, reply, polled);
  if (is_complete) keep_first_error(first_error, control::renew_compute_tokens(*cluster, node.id, reply.computes));
  return first_error;
}

// Clears PolledNode::digest if the next poll must look again.
Status ComputeWatch::compare_with_assignments(state::Cluster& cluster, const state::NodeConfig& node,
                                              const node::ComputeReply& reply, PolledNode& polled) {
  const bool has_restarted = reply.instance != polled.instance;
  Status first_error;
  std::set<std::string> running;
  std::map<std::string, int64_t> imported = std::exchange(polled.settings_written_ns, {});
  for (const node::ListedCompute& listed : reply.computes) {
    HELIUM_ASSIGN(const std::optional<Assignment> assignment, control::load_assignment(cluster, listed.name));
    if (!assignment || !assignment->covers(node.id, listed.start_number)) {
      keep_first_error(first_error, end_unassigned_compute(cluster, node.id, listed));
      continue;
    }
    const Result<state::Endpoint> endpoint = control::find_endpoint(cluster, listed.name);
    if (endpoint && assignment->timeline != to_string(endpoint->timeline)) {
      HELIUM_TRY(cluster.refresh());
      keep_first_error(first_error, control::end_assignment_of_old_timeline(cluster, listed.name));
      continue;
    }
    const bool needs_start = has_restarted && !listed.is_running && starts_with_its_node(cluster, listed);
    // The node is asked again, because the list may be older than the record of a stop.
    const bool has_started = listed.is_running && !assignment->is_running &&
                             control::query_remote_pid(cluster, listed.name).value_or(1) != 0;
    if (needs_start || has_started) {
      HELIUM_TRY(control::update_assignment(cluster, *assignment, [&](Assignment& each) {
        each.is_running |= has_started;
        // A suspension that begins after this check cancels the start, under the same lock.
        each.needs_start |= needs_start && !is_being_suspended(cluster, each) && starts_with_its_node(cluster, listed);
      }));
    }
    if (listed.is_running && !assignment->is_running) polled.digest.clear();
    if (listed.is_running) running.insert(listed.name);
    // An endpoint may have run and suspended while no leader was watching.
    if (!listed.is_running && !has_restarted) continue;
    if (imported[listed.name] == listed.settings_written_ns ||
        (endpoint && control::import_system_settings(cluster, *endpoint)))
      polled.settings_written_ns[listed.name] = listed.settings_written_ns;
    else
      polled.digest.clear();
  }
  HELIUM_ASSIGN(const std::vector<Assignment> active, control::active_assignments_on(cluster, node.id));
  for (const Assignment& each : active) {
    if (!each.is_running || running.contains(each.name)) continue;
    (void)handle_stop(cluster, each);
    polled.digest.clear();
  }
  polled.instance = reply.instance;
  return first_error;
}

Status ComputeWatch::find_changed_registrations(state::Cluster& cluster) {
  HELIUM_ASSIGN(const state::RecordChanges changes,
                cluster.state().records().changes_since(revision_,
                                                        {state::kTenantKind, state::kTimelineKind, state::kEndpointKind,
                                                         control::kAssignmentKind, state::kFileKind}));
  HELIUM_TRY(cluster.refresh());
  if (changes.is_complete || !changes.written.empty() || !changes.removed.empty())
    assignments_revision_ = changes.revision;
  std::set<TenantTimelineId> changed;  // An id without a timeline stands for the whole tenant.
  for (const state::Document& document : changes.written) {
    if (document.kind == control::kAssignmentKind || document.kind == state::kFileKind) continue;
    const TenantId tenant = parse_tenant_id(document.owner).value_or(TenantId());
    if (document.kind == state::kTenantKind || changes.is_complete) {
      changed.insert({tenant, {}});
    } else if (document.kind == state::kTimelineKind) {
      const std::string timeline = document.id.substr(document.id.find('/') + 1);
      changed.insert({tenant, parse_timeline_id(timeline).value_or(TimelineId())});
    } else if (const Result<state::Endpoint> endpoint = control::find_endpoint(cluster, document.id)) {
      changed.insert({tenant, endpoint->timeline});  // The other endpoints of the timeline have its address.
    }
  }
  for (const TenantTimelineId& id : changed) {
    HELIUM_ASSIGN(const std::vector<state::Endpoint> endpoints, control::endpoints_on(cluster, id));
    for (const state::Endpoint& endpoint : endpoints) {
      const MutexLock lock(mutex_);
      unsent_[state::node_of(cluster.config, endpoint)].insert(endpoint.name);
    }
  }
  revision_ = changes.revision;
  return {};
}

void ComputeWatch::send_registrations(state::Cluster& cluster, state::NodeId node) {
  if (control::load_compute_nodes(cluster)[node].is_down) return;
  MutexLock lock(mutex_);
  const std::set<std::string> names = std::exchange(unsent_[node], {});
  lock.unlock();
  for (const std::string& name : names) {
    if (send_registration(cluster, node, name)) continue;
    lock.lock();
    unsent_[node].insert(name);
    lock.unlock();
  }
}

}  // namespace helium::controller
