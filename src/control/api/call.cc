#include "control/api/call.h"

#include "common/state/error_codes.h"
#include "control/api/access/audit.h"
#include "control/api/access/authorize.h"
#include "control/api/admission.h"
#include "control/core/hidden_snapshots.h"
#include "common/state/source_endpoints.h"

namespace helium::api {

state::TenantConfig& Call::project(bool include_deleted) {
  state::TenantConfig* tenant = unchecked_project();
  if (!tenant || !role_in_project(*this, *tenant) || (tenant->project.deleted && !include_deleted))
    reject_request(kObjectNotFound, "project not found");
  return *tenant;
}

state::TimelineConfig& Call::any_branch(const std::string& id) {
  state::TimelineConfig* timeline = control::find_branch_by_id(project(), id);
  authorize(*this, Permission::kUseBranch, {.branch_id = id});
  if (timeline == nullptr || timeline->branch.is_history() || control::is_hidden_snapshot(timeline->branch))
    reject_request(kObjectNotFound, "branch not found");
  return *timeline;
}

state::TimelineConfig& Call::branch(const std::string& id) {
  state::TimelineConfig& timeline = any_branch(id);
  if (!timeline.branch.is_listed()) reject_request(kObjectNotFound, "branch not found");
  return timeline;
}

state::Endpoint Call::endpoint(const std::string& id) {
  const TenantId tenant = project().id;
  // An endpoint of another project gets the same response as one that does not exist.
  state::Endpoint found = control::find_endpoint_by_id(cluster, id).value_or(state::Endpoint());
  if (found.tenant != tenant || state::serves_source(found)) reject_request(kObjectNotFound, "endpoint not found");
  branch(found.branch_id);
  return found;
}

std::optional<state::Endpoint> Call::find_primary(const state::TimelineConfig& timeline) {
  const std::vector<state::Endpoint> endpoints = endpoints_of(timeline);
  const state::Endpoint* primary = state::primary_among(endpoints, timeline.id);
  return primary != nullptr ? std::optional(*primary) : std::nullopt;
}

state::Endpoint Call::primary_of(const state::TimelineConfig& timeline) {
  if (const std::optional<state::Endpoint> primary = find_primary(timeline)) return *primary;
  if (timeline.branch.has_source)
    reject_request(kNotAllowed, fmt::format("branch '{}' follows a source, so it is read-only", timeline.branch_name),
                   "Create a branch of it, and use that.");
  // An unfinished operation may be about to create the primary endpoint, so report the branch as busy in that case.
  // Replace the error's hint, which is written for the operator and not for API callers.
  if (const Status idle = control::check_not_busy(cluster, project().id, &timeline); !idle) {
    Error error = idle.error();
    error.hint = "Try again when it has finished.";
    throw error;
  }
  reject_request(kNotAllowed, fmt::format("branch '{}' has no read_write endpoint", timeline.branch_name),
                 "Create one first.");
}

void Call::submit(const std::function<void(control::Operation&, state::Instant)>& plan) {
  if (path.contains("project")) operation.tenant = project(true).id;
  operation.action = "apply_config";
  const auto checked_plan = [&](control::Operation& new_operation, state::Instant now) {
    if (check_permissions) check_permissions();
    planned_operation = &new_operation;
    const auto live_project = [&] {
      const state::TenantConfig* const tenant = cluster.config.find_tenant(new_operation.tenant);
      return tenant != nullptr && !tenant->project.deleted ? tenant : nullptr;
    };
    const bool was_live = live_project() != nullptr;
    plan(new_operation, now);
    if (!was_live && live_project() != nullptr) check_project_share(cluster, *live_project());
    stage_audit_entry(*this, new_operation);
    return Status();
  };
  while (true) {
    try {
      operation = or_throw(engine.submit(cluster, operation, checked_plan));
      return;
    } catch (const SlowCheckNeeded& check) {
      check.run();
    }
  }
}

}  // namespace helium::api
