#include "control/core/computes/assignments.h"

#include <fmt/format.h>

#include <nlohmann/json.hpp>

#include "common/base/output.h"
#include "common/base/text/fields.h"
#include "common/state/config.h"
#include "control/clients/placement/choice.h"
#include "control/store/documents.h"
#include "control/store/endpoint_records.h"
#include "node/endpoints/frozen_records.h"
#include "node/endpoints/saved_assignments.h"

namespace helium::control {

HELIUM_FIELDS(Assignment, name, tenant, timeline, node, first_start, last_start, is_running, needs_start, is_moving)
HELIUM_FIELDS(ComputeNodeRecord, is_up, is_down, takes_work, is_stopping, has_failed, platforms, is_silent)

namespace {

constexpr const char* kComputeNodesId = "compute_nodes";

constexpr const char* kPlatformKind = "platform";

std::string platform_id(const Endpoint& endpoint) {
  return fmt::format("{}/{}", to_string(endpoint.tenant), endpoint.pg_version);
}

std::string platform_of(const ComputeNodeRecords& records, state::NodeId node, int pg_version) {
  const auto record = records.find(node);
  return record != records.end() && record->second.platforms.contains(pg_version)
             ? record->second.platforms.at(pg_version)
             : "";
}

std::string stored_platform(const state::Cluster& cluster, const Endpoint& endpoint) {
  return load_document<std::string>(cluster, kPlatformKind, platform_id(endpoint)).value_or("");
}

std::string node_label(state::NodeId node) { return fmt::format("assigned/{}", node); }
std::string active_label(state::NodeId node) { return fmt::format("active/{}", node); }

Result<std::vector<Assignment>> select_assignments(const state::Cluster& cluster, std::string label, int64_t limit) {
  HELIUM_ASSIGN(const std::vector<state::Document> documents,
                cluster.state().records().select({.kind = kAssignmentKind, .label = std::move(label), .limit = limit}));
  std::vector<Assignment> assignments;
  for (const state::Document& document : documents) {
    HELIUM_ASSIGN(assignments.emplace_back(), decode_document<Assignment>(kAssignmentKind, document.body));
  }
  return assignments;
}

}  // namespace

Result<std::optional<Assignment>> load_assignment(const state::Cluster& cluster, const std::string& name) {
  HELIUM_ASSIGN(const Assignment found, load_document<Assignment>(cluster, kAssignmentKind, name));
  return found.node == 0 ? std::nullopt : std::optional(found);
}

Result<uint64_t> last_start_number(const state::Cluster& cluster, const std::string& name) {
  HELIUM_ASSIGN(const uint64_t launch, recorded_start_number(cluster, name));
  HELIUM_ASSIGN(const std::optional<Assignment> assignment, load_assignment(cluster, name));
  HELIUM_ASSIGN(const node::SavedAssignment saved, node::read_saved_assignment(cluster, name));
  return std::max({launch, assignment ? assignment->last_start : 0, saved.start_number});
}

Result<state::WorkLock> lock_assignment_record(const state::Cluster& cluster, const std::string& name) {
  return state::WorkLock::acquire(cluster, "the stored assignment of endpoint " + name);
}

state::Document assignment_document(const Assignment& assignment) {
  std::vector<std::string> labels{node_label(assignment.node)};
  if (assignment.is_running || assignment.needs_start || assignment.is_moving)
    labels.push_back(active_label(assignment.node));
  return {kAssignmentKind, assignment.name, assignment.tenant, json_text(assignment), 0, std::move(labels)};
}

Status update_assignment(const state::Cluster& cluster, const Assignment& known,
                         const std::function<void(Assignment&)>& change) {
  HELIUM_ASSIGN(const state::WorkLock lock, lock_assignment_record(cluster, known.name));
  HELIUM_ASSIGN(const std::optional<Assignment> before, load_assignment(cluster, known.name));
  if (!before || before->node != known.node || before->first_start != known.first_start) return {};
  Assignment after = *before;
  change(after);
  return after == *before ? Status() : cluster.state().put({assignment_document(after)});
}

Status cancel_pending_start(const state::Cluster& cluster, const std::string& name) {
  HELIUM_ASSIGN(const std::optional<Assignment> assignment, load_assignment(cluster, name));
  if (!assignment) return {};
  return update_assignment(cluster, *assignment, [](Assignment& each) { each.needs_start = false; });
}

bool is_being_moved(const state::Cluster& cluster, const std::string& name) {
  const std::optional<Assignment> assignment = load_assignment(cluster, name).value_or(std::nullopt);
  return assignment && assignment->is_moving;
}

Result<std::vector<Assignment>> assignments_on(const state::Cluster& cluster, state::NodeId node, int64_t limit) {
  return select_assignments(cluster, node_label(node), limit);
}

Result<std::vector<Assignment>> active_assignments_on(const state::Cluster& cluster, state::NodeId node) {
  return select_assignments(cluster, active_label(node), -1);
}

Result<std::vector<Endpoint>> running_endpoints(const state::Cluster& cluster) {
  std::vector<Endpoint> running;
  for (const state::NodeConfig& node : cluster.config.nodes) {
    HELIUM_ASSIGN(const std::vector<Assignment> assignments, active_assignments_on(cluster, node.id));
    for (const Assignment& each : assignments) {
      // Nothing is recorded while helium_node is down.
      if (node.id == cluster.config.own_node &&
          (node::is_frozen(cluster, each.name) || !process::running_pid(cluster.endpoint_files(each.name).pid_file)))
        continue;
      HELIUM_ASSIGN(const auto document, unless_missing(cluster.state().find(state::kEndpointKind, each.name)));
      if (!document || !each.is_running) continue;
      if (Result<Endpoint> endpoint = state::decode_endpoint(document->body))
        follow_branch(cluster.config, running.emplace_back(std::move(*endpoint)));
    }
  }
  std::ranges::sort(running, {}, &Endpoint::name);
  return running;
}

bool may_run_endpoints(const state::NodeConfig& node) {
  return node.has_role(state::NodeRole::kCompute) || node.has_role(state::NodeRole::kControl);
}

ComputeNodeRecords load_compute_nodes(const state::Cluster& cluster) {
  return load_document<ComputeNodeRecords>(cluster, clients::kPlacementKind, kComputeNodesId)
      .value_or(ComputeNodeRecords());
}

state::Document compute_nodes_document(const ComputeNodeRecords& records) {
  return {clients::kPlacementKind, kComputeNodesId, "", json_text(records)};
}

std::vector<state::Document> platform_documents(const state::Cluster& cluster, const Endpoint& endpoint) {
  const std::string platform =
      platform_of(load_compute_nodes(cluster), node_of(cluster.config, endpoint), endpoint.pg_version);
  if (!endpoint.is_primary() || platform.empty() || platform == stored_platform(cluster, endpoint)) return {};
  return {{kPlatformKind, platform_id(endpoint), to_string(endpoint.tenant), json_text(platform)}};
}

Result<std::vector<placement::ComputeNodeView>> view_compute_nodes(const state::Cluster& cluster,
                                                                   const ComputeNodeRecords& records) {
  using enum placement::Health::State;
  std::vector<placement::ComputeNodeView> views;
  for (const state::NodeConfig& node : cluster.config.nodes) {
    if (!may_run_endpoints(node)) continue;
    const ComputeNodeRecord record = records.contains(node.id) ? records.at(node.id) : ComputeNodeRecord();
    HELIUM_ASSIGN(const std::vector<Assignment> active, active_assignments_on(cluster, node.id));
    const placement::Health::State health = record.is_up ? kUp : record.is_down ? kDown : kUnknown;
    views.push_back({.id = node.id,
                     .zone = node.zone,
                     .has_compute_role = node.has_role(state::NodeRole::kCompute),
                     .is_draining = node.status == state::NodeStatus::kDraining,
                     .is_stopping = record.is_stopping,
                     .is_control = node.has_role(state::NodeRole::kControl),
                     .health = {.state = health, .is_held_back = !record.takes_work},
                     .platforms = record.platforms,
                     .load = active.size()});
  }
  return views;
}

placement::ComputeView view_compute(const state::Cluster& cluster, const ComputeNodeRecords& records,
                                    const Endpoint& endpoint) {
  const state::ClusterConfig& config = cluster.config;
  const state::NodeConfig* const storage = config.find_node(config.pageserver_of(endpoint.tenant).node);
  placement::ComputeView view{.name = endpoint.name,
                              .node = node_of(config, endpoint),
                              .pg_version = endpoint.pg_version,
                              .pageserver_zone = storage == nullptr ? "" : storage->zone,
                              .is_temporary = is_temporary(endpoint)};
  if (const state::TenantConfig* tenant = config.find_tenant(endpoint.tenant)) {
    for (uint32_t number = 0; number < tenant->shard_map.serving_count(); ++number)
      view.pageservers.push_back(tenant->shards[number].pageserver);
  }
  // The endpoint needs the platform of its last node, or else that of its project. A new project has the leader's.
  if (recorded_start_number(cluster, endpoint.name).value_or(0) != 0)
    view.platform = platform_of(records, view.node, view.pg_version);
  if (view.platform.empty()) view.platform = stored_platform(cluster, endpoint);
  if (view.platform.empty()) view.platform = platform_of(records, config.own_node, view.pg_version);
  return view;
}

std::vector<state::Endpoint> local_endpoints(const state::Cluster& cluster) {
  Result<std::vector<state::Endpoint>> stored = load_endpoints(cluster);
  if (!stored) print_progress("warning: could not read the endpoints: {}", stored.error().full_text());
  std::vector<state::Endpoint> endpoints = std::move(stored).value_or(std::vector<state::Endpoint>());
  std::erase_if(endpoints, [&](const state::Endpoint& each) { return !state::is_local(cluster.config, each); });
  std::set<std::string> recorded;
  for (const state::Endpoint& each : endpoints) recorded.insert(each.name);
  for (const std::string& name : node::saved_assignment_names(cluster)) {
    if (recorded.contains(name)) continue;
    const Result<node::SavedAssignment> saved = node::read_saved_assignment(cluster, name);
    if (saved && !saved->registration.empty())
      endpoints.push_back(node::saved_endpoint(cluster, name, saved->registration));
  }
  return endpoints;
}

}  // namespace helium::control
