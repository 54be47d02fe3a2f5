#include "control/api/handlers/project_settings.h"

#include "common/sandbox/egress.h"
#include "control/api/access/authorize.h"
#include "control/api/call_context.h"
#include "control/core/branch_rules.h"
#include "control/core/endpoints/endpoint_start.h"
#include "control/core/endpoints/inherited_settings.h"
#include "control/core/units/size_rules.h"
#include "control/store/documents.h"
#include "common/state/endpoint.h"
#include "control/store/endpoint_records.h"
#include "common/state/error_codes.h"
#include "common/state/names.h"

namespace helium::api {
namespace {

constexpr size_t kProjectSettingsMax = 200;

// Changes only the named settings, because the caller may not see all of them. An empty value removes a setting.
void read_project_pg_settings(const Call& call, const Input& input, json& stored) {
  if (stored.is_null()) stored = json::object();
  for (const auto& [given_name, value] : input.string_map()) {
    const std::string name = control::normalize_setting_name(given_name);
    if (!is_api_setting(name) && !is_authorized(call, Permission::kServerCommand))
      input[name].reject("cannot be set through the API",
                         "The operator can set it with 'helium project set -c' on the server.");
    if (value.empty()) {
      stored.erase(name);
    } else if (!is_authorized(call, Permission::kServerCommand) && !state::check_label("", value)) {
      input[name].reject("must be a short value without control characters");
    } else {
      stored[name] = value;
    }
  }
  if (stored.size() > kProjectSettingsMax)
    input.reject(fmt::format("must not have more than {} settings", kProjectSettingsMax));
}

void check_egress(const Call& call, const Input& input) {
  if (!is_authorized(call, Permission::kServerCommand))
    reject_request(kPermissionDenied, "settings.egress cannot be changed through the API",
                   "The operator can change it with 'helium project set --egress' on the server.");
  if (const auto parsed = sandbox::parse_egress(input.text()); !parsed)
    input.reject("is not valid: " + parsed.error().message, parsed.error().hint);
}

// Tries the settings of a new endpoint, and limits the shared memory of the existing ones.
void check_project_pg_settings(Call& call, const state::TenantConfig& tenant,
                               const std::map<std::string, std::string>& before) {
  for (state::Endpoint& endpoint : control::endpoints_on(call.cluster, {tenant.id, {}})) {
    const auto after = control::effective_pg_settings(call.cluster.config, tenant.id, endpoint.settings);
    if (!endpoint.is_point_in_time) or_throw(control::check_settings_fit_size(call.cluster.config, endpoint));
    endpoint.settings.insert(before.begin(), before.end());
    check_shared_memory(endpoint.settings, after);
  }
  check_shared_memory(before, control::effective_pg_settings(call.cluster.config, tenant.id, {}));
  state::Endpoint sample{.name = "sample", .tenant = tenant.id};
  sample.set_branch(control::default_branch(tenant));
  check_settings(call, sample);
}

// Primaries start first, because a standby needs the new wal_level of its primary.
void restart_running_endpoints(Call& call, const TenantId& tenant, control::Operation& operation) {
  std::vector<state::Endpoint> running = control::endpoints_on(call.cluster, {tenant, {}});
  std::erase_if(running, [&](const auto& each) { return !control::is_running_or_launching(call.cluster, each); });
  std::ranges::stable_partition(running, &state::Endpoint::is_primary);
  for (const state::Endpoint& endpoint : running) {
    operation.holds.insert(endpoint.id());
    operation.shares.insert(endpoint.branch_id);
    operation.steps.push_back({.kind = control::StepKind::kSuspend, .endpoint = endpoint.name});
  }
  for (const state::Endpoint& endpoint : running) {
    if (!endpoint.is_point_in_time && control::check_may_start(call.cluster, endpoint))
      operation.steps.push_back({.kind = control::StepKind::kStart, .endpoint = endpoint.name});
  }
}

}  // namespace

void change_postgres_settings(Call& call, state::TenantConfig& tenant, control::Operation& operation,
                              const Input& input) {
  const control::InheritedSettings before = control::inherited_settings(call.cluster.config, tenant.id);
  json stored = stored_settings(tenant.project);
  json& settings = stored["settings"];
  if (const Input logical = input["enable_logical_replication"]) {
    // The owner may have created more roles with the REPLICATION attribute, which only this setting keeps from taking
    // base backups.
    if (before.logical_replication && !logical.flag()) logical.reject("cannot be turned off once it is on");
    settings["enable_logical_replication"] = logical.flag();
  }
  if (const Input superuser = input["superuser"]) {
    if (is_authorized(call, Permission::kServerCommand))
      settings["superuser"] = superuser.flag();
    else if (superuser.flag() != before.superuser)  // A client may send back what it has read.
      reject_request(kPermissionDenied, "settings.superuser cannot be changed through the API",
                     "The operator can change it with 'helium project set' on the server.");
  }
  if (const Input egress = input["egress"]) {
    if (!call.cluster.config.isolation.enabled)
      egress.reject("has no effect, because this cluster does not isolate tenants");
    if (egress.text() != before.egress) {
      check_egress(call, egress);
      settings["egress"] = call.audit_details["egress"] = egress.text();
    }
  }
  if (input["pg_settings"]) read_project_pg_settings(call, input["pg_settings"], settings["pg_settings"]);
  tenant.project.settings = json_text(stored);

  const control::InheritedSettings after = control::inherited_settings(call.cluster.config, tenant.id);
  if (after.pg_settings != before.pg_settings) check_project_pg_settings(call, tenant, before.pg_settings);
  if (after.superuser != before.superuser) call.audit_details["superuser"] = after.superuser ? "true" : "false";
  if (after.superuser != before.superuser || after.logical_replication != before.logical_replication ||
      after.egress != before.egress)
    restart_running_endpoints(call, tenant.id, operation);
}

}  // namespace helium::api
