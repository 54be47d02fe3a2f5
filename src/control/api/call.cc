#include "control/api/call.h"

namespace helium::control_api {

TenantConfig& Call::project(bool even_deleted) {
  const Result<TenantId> id = path.contains("project") ? parse_tenant_id(path["project"]) : operation.tenant;
  TenantConfig* tenant = id ? cluster.config.find_tenant(*id) : nullptr;
  if (!tenant || !may_see(*tenant) || (tenant->project.deleted && !even_deleted)) refuse(kNoSuchObject, "project not found");
  return *tenant;
}

TimelineConfig& Call::any_branch(const std::string& id) {
  TimelineConfig* timeline = timeline_of(project(), id);
  if (timeline == nullptr) refuse(kNoSuchObject, "branch not found");
  return *timeline;
}

TimelineConfig& Call::branch(const std::string& id) {
  TimelineConfig& timeline = any_branch(id);
  if (!timeline.branch.is_listed()) refuse(kNoSuchObject, "branch not found");
  return timeline;
}

Endpoint Call::endpoint(const std::string& id) {
  const TenantId tenant = project().id;
  // An endpoint of another project gets the same response as one that does not exist.
  Endpoint found = find_endpoint_by_id(cluster, id).value_or(Endpoint());
  if (found.tenant != tenant) refuse(kNoSuchObject, "endpoint not found");
  branch(found.branch_id);
  return found;
}

Endpoint Call::primary_of(const TimelineConfig& timeline) {
  const std::vector<Endpoint> endpoints = endpoints_of(timeline);
  if (const Endpoint* primary = primary_among(endpoints, timeline.id)) return *primary;
  must(check_not_busy(cluster, project().id, &timeline));  // An open operation may be about to create one.
  refuse(kNotAllowed, fmt::format("branch '{}' has no read_write endpoint", timeline.branch_name), "Create one first.");
}

void Call::submit(const std::function<void(Operation&, Instant)>& order) {
  if (path.contains("project")) operation.tenant = project(true).id;
  operation.action = "apply_config";
  operation = must(engine.submit(cluster, operation, [&](Operation& fresh, Instant now) {
    if (check_rights) check_rights();
    order(fresh, now);
    return Status();
  }));
}

}  // namespace helium::control_api
