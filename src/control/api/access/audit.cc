#include "control/api/access/audit.h"

#include "common/state/log_limiter.h"

namespace helium::api {

people::AuditEntry audit_entry(const CallContext& call, const char* kind) {
  const std::optional<people::User>& user = call.caller.user;
  people::AuditEntry entry{.kind = kind,
                           .action = call.request.route,
                           .actor = user ? user->label() : call.key.name,
                           .user = user ? user->id : "",
                           .key = call.key.id,
                           .address = call.request.peer,
                           .details = call.audit_details};
  if (const size_t space = entry.action.find(' '); space != entry.action.npos) {
    if (entry.action[space + 1] == 'B') entry.action.replace(space + 1, 1, "P/branches/:branch");
    if (entry.action[space + 1] == 'P') entry.action.replace(space + 1, 1, "projects/:project");
  }
  entry.details.insert(call.path.begin(), call.path.end());
  entry.details.erase("project");
  entry.details["request_id"] = call.request.id;
  if (const state::TenantConfig* tenant = call.unchecked_project()) {
    entry.project = to_string(tenant->id);
    entry.organizations = {people::organization_of(tenant->project)};
  } else if (const auto named = entry.details.extract("organization")) {
    entry.organizations = {named.mapped().substr(0, 64)};
  } else if (!call.key.organization.empty()) {
    entry.organizations = {call.key.organization};
  } else if (user && !user->is_operator) {
    for (const people::RolesByOrganization* roles : {&user->roles, &user->sso_roles}) {
      for (const auto& [organization, role] : *roles) entry.organizations.insert(organization);
    }
  }
  return entry;
}

void stage_audit_entry(CallContext& call, const control::Operation& operation) {
  people::AuditEntry entry = audit_entry(call, "change");
  entry.details["operation"] = operation.id;
  if (!operation.branch_id.empty()) entry.details.emplace("branch", operation.branch_id);
  if (!operation.endpoint_id.empty()) entry.details.emplace("endpoint", operation.endpoint_id);
  // The plan has accepted these fields of the body. They hold no secrets.
  for (const char* object : {"project", "branch", "endpoint", "role", "database"}) {
    try {
      if (const Input name = call.body[object]["name"]) entry.details["name"] = name.text();
      if (const Input flag = call.body[object]["protected"])
        entry.details["protected"] = flag.flag() ? "true" : "false";
    } catch (const Error&) {  // The route ignores this field, so it may have any type.
    }
  }
  call.cluster.stage(people::audit_document(std::move(entry)));
}

void audit_change(const CallContext& call, const Route& route) {
  // The handlers of sign-ins and tickets write entries of their own kinds, and a log query changes nothing.
  if (route.method == "GET" || route.submit != nullptr || route.permission == Permission::kPublic ||
      route.pattern == "B/sql_tickets" || route.pattern == "B/logs/query")
    return;
  (void)people::append_audit_entry(call.cluster, audit_entry(call, "change"));
}

void audit_refusal(const CallContext& call, const Error& error) {
  if (error.code != kUnauthenticated && error.code != kPermissionDenied) return;
  // Anyone who reaches the server can cause refusals, from any address, and their entries stay for 90 days. So callers
  // without credentials share two small allowances, and their entries have no text that they chose.
  static LogLimiter known_callers(60), unknown_callers(10);
  const bool is_known = call.key.id != 0 || call.caller.user;
  const std::optional<uint64_t> left_out =
      is_known ? known_callers.admit(fmt::format("{} {}", call.key.id, call.caller.user ? call.caller.user->id : ""))
               : unknown_callers.admit(call.request.route.starts_with("POST console/") ? "sign-ins" : "others");
  if (!left_out) return;
  people::AuditEntry entry = audit_entry(call, "refusal");
  for (const auto& [name, value] : call.path) {
    if (!is_known || name == "key") entry.details.erase(name);  // A caller may send a key's secret instead of its id.
  }
  std::erase_if(entry.organizations,
                [&](const std::string& id) { return !people::find_organization(call.cluster, id); });
  entry.details["reason"] = error.message;
  if (*left_out != 0) entry.details["refusals_left_out"] = std::to_string(*left_out);
  (void)people::append_audit_entry(call.cluster, entry);
}

}  // namespace helium::api
