#include "control/core/quotas.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>

#include "control/core/hidden_snapshots.h"
#include "control/store/endpoint_records.h"

namespace helium::control {
namespace {

constexpr int kPointsPerProject = 8;
constexpr const char* kQuotaStepInput = "quota";  // Stored in control.db as Step::input.

// Adds the names of the endpoints that the operation's remaining steps create or update.
void add_planned_endpoints(const Operation& operation, std::set<std::string>& names) {
  for (size_t i = operation.next_step; i < operation.steps.size(); ++i) {
    if (operation.steps[i].kind == StepKind::kPutEndpoint) names.insert(operation.steps[i].endpoint);
  }
}

// Returns the names of the project's endpoints, including those that unfinished operations are about to create.
Result<std::set<std::string>> endpoint_names(const state::Cluster& cluster, const TenantId& tenant,
                                             const std::vector<Operation>& open) {
  std::set<std::string> names;
  HELIUM_ASSIGN(const std::vector<Endpoint> endpoints, endpoints_on(cluster, {tenant, {}}));
  for (const Endpoint& endpoint : endpoints) {
    if (!endpoint.is_point_in_time && !state::is_rehearsal_id(endpoint.branch_id)) names.insert(endpoint.name);
  }
  for (const Operation& other : open) add_planned_endpoints(other, names);
  return names;
}

// The exact count has to decode all endpoints of the project, so this rules most operations out first.
bool may_reach_endpoint_limit(const state::Cluster& cluster, const Operation& operation,
                              const std::vector<Operation>& open) {
  std::set<std::string> planned;
  add_planned_endpoints(operation, planned);
  if (planned.empty()) return false;
  for (const Operation& other : open) add_planned_endpoints(other, planned);
  const int64_t unused = int64_t{cluster.config.control.endpoints_max} - std::ssize(planned);
  if (unused < 0) return true;
  const auto beyond = cluster.state().records().select(
      {.kind = state::kEndpointKind, .owner = to_string(operation.tenant), .skip = unused, .limit = 1});
  return !beyond || !beyond->empty();
}

}  // namespace

ObjectCounts count_objects(const state::ClusterConfig& config, const TenantId& tenant) {
  ObjectCounts counts;
  const state::TenantConfig* found = config.find_tenant(tenant);
  if (found == nullptr) return counts;
  if (!found->project.deleted) counts.projects = 1;
  counts.stored_projects = 1;
  for (const state::TimelineConfig& timeline : found->timelines) {
    const state::Branch& branch = timeline.branch;
    if (is_hidden_snapshot(branch)) continue;
    ++counts.stored_branches;
    if (!branch.deleted && !branch.is_history()) ++counts.branches;
  }
  return counts;
}

Status check_limits(const state::ControlConfig& limits, const ObjectCounts& before, const ObjectCounts& after) {
  const auto check = [&](size_t ObjectCounts::* count, size_t limit, const char* owner, const char* objects,
                         const char* hint =
                             "Delete one first, or ask the server's operator to raise the limit.") -> Status {
    if (after.*count <= limit || after.*count <= before.*count) return {};
    return fail(kNotAllowed, fmt::format("the {} has reached its limit of {} {}", owner, limit, objects), hint);
  };
  HELIUM_TRY(check(&ObjectCounts::projects, limits.projects_max, "server", "projects"));
  HELIUM_TRY(check(&ObjectCounts::branches, limits.branches_max, "project", "branches and snapshots"));
  HELIUM_TRY(check(&ObjectCounts::endpoints, limits.endpoints_max, "project", "endpoints"));
  HELIUM_TRY(
      check(&ObjectCounts::stored_projects, kLimitFactorWithDeleted * limits.projects_max, "server",
            "projects, including deleted ones",
            "Wait until the recovery period of one has ended, or ask the server's operator to raise the limit."));
  return check(&ObjectCounts::stored_branches, kLimitFactorWithDeleted * limits.branches_max, "project",
               "branches, including deleted ones",
               "Delete one permanently with hard_delete=true, or wait until its recovery period has ended.");
}

Status admit_operation(const state::Cluster& cluster, const Operation& operation, ObjectCounts before,
                       const std::vector<Operation>& open) {
  if (is_quota_suspension(operation)) return {};
  ObjectCounts after = count_objects(cluster.config, operation.tenant);
  if (after.projects > before.projects) {  // Only a new or recovered project needs a look at the others.
    after.projects = static_cast<size_t>(
        std::ranges::count_if(cluster.config.tenants, [](const auto& each) { return !each.project.deleted; }));
    before.projects = after.projects - 1;
    const size_t others = cluster.config.tenants.size() - 1;
    before.stored_projects += others;
    after.stored_projects += others;
  }
  if (may_reach_endpoint_limit(cluster, operation, open)) {
    HELIUM_ASSIGN(std::set<std::string> names, endpoint_names(cluster, operation.tenant, open));
    before.endpoints = names.size();
    add_planned_endpoints(operation, names);
    after.endpoints = names.size();
  }
  HELIUM_TRY(check_limits(cluster.config.control, before, after));
  HELIUM_TRY(check_no_conflict(operation, open));
  // An operation without steps is finished by its commit, so it needs no share.
  if (open.size() < kOpenOperationsPerProject || operation.steps.empty()) return {};
  return fail(kTooManyRequests,
              fmt::format("the project has {} unfinished operations, which is the limit", open.size()),
              "Try again when some of them have finished.");
}

Status check_point_limit(const state::Cluster& cluster, const TenantId& tenant) {
  const auto counts = [&](const Endpoint& each) { return each.tenant == tenant && !is_job_endpoint(each); };
  HELIUM_ASSIGN(const std::vector<Endpoint> endpoints, point_in_time_endpoints(cluster));
  auto points = std::ranges::count_if(endpoints, counts);
  // An unfinished adopted copy runs a primary for a reader that has no endpoint yet.
  if (const state::TenantConfig* project = cluster.config.find_tenant(tenant)) {
    for (const state::TimelineConfig& each : project->timelines)
      points += is_adopted_copy(each.branch) && each.awaits_catalog && !each.branch.deleted;
  }
  if (points < kPointsPerProject) return {};
  return fail(kNotAllowed,
              fmt::format("the project has reached its limit of {} point-in-time endpoints", kPointsPerProject),
              fmt::format("Try again later. Each one is removed {} seconds after its last use.", kPointIdleSeconds));
}

Operation quota_suspension(const Endpoint& endpoint) {
  return {.action = "suspend_compute",
          .tenant = endpoint.tenant,
          .branch_id = endpoint.branch_id,
          .endpoint_id = endpoint.id(),
          .steps = {{.kind = StepKind::kSuspend, .endpoint = endpoint.name, .input = kQuotaStepInput}}};
}

bool is_quota_suspension(const Step& step) { return step.kind == StepKind::kSuspend && step.input == kQuotaStepInput; }

bool is_quota_suspension(const Operation& operation) {
  return operation.steps.size() == 1 && is_quota_suspension(operation.steps.front());
}

}  // namespace helium::control
