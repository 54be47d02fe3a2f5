// Changes a project's settings. control/core/endpoints/inherited_settings.h passes them on to the endpoints.
#include "control/api/call.h"

#include "common/sandbox/egress.h"
#include "common/state/endpoint.h"
#include "common/state/error_codes.h"
#include "common/state/names.h"
#include "common/wire/route.h"
#include "control/api/access/authorize.h"
#include "control/api/call_context.h"
#include "control/core/branch_rules.h"
#include "control/core/endpoints/endpoint_start.h"
#include "control/core/endpoints/inherited_settings.h"
#include "control/core/units/size_rules.h"
#include "control/store/documents.h"
#include "control/store/endpoint_records.h"
#include "common/state/source_endpoints.h"

namespace helium::api {
namespace {

constexpr size_t kProjectSettingsMax = 200;

// Changes only the named settings, because the caller may not see all of them. An empty value removes a setting.
void read_project_pg_settings(const Call& call, const Input& input, std::map<std::string, std::string>& stored) {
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
  for (state::Endpoint& endpoint : or_throw(control::endpoints_on(call.cluster, {tenant.id, {}}))) {
    const auto after = control::effective_pg_settings(call.cluster.config, tenant.id, endpoint.settings);
    if (!endpoint.is_point_in_time && !state::serves_source(endpoint))
      or_throw(control::check_settings_fit_size(call.cluster.config, endpoint));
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
  std::vector<state::Endpoint> running = or_throw(control::endpoints_on(call.cluster, {tenant, {}}));
  std::erase_if(running, [&](const auto& each) { return !control::is_running_or_launching(call.cluster, each); });
  std::ranges::stable_partition(running, &state::Endpoint::is_primary);
  for (const state::Endpoint& endpoint : running) {
    operation.holds.insert(endpoint.id());
    operation.shares.insert(endpoint.branch_id);
    operation.steps.push_back({.kind = control::StepKind::kSuspend, .endpoint = endpoint.name});
  }
  for (const state::Endpoint& endpoint : running) {
    if (!endpoint.is_point_in_time && !state::serves_source(endpoint) &&
        control::check_may_start(call.cluster, endpoint))
      operation.steps.push_back({.kind = control::StepKind::kStart, .endpoint = endpoint.name});
  }
}

std::string read_network(const Input& input) {
  const std::string text = input.required().text();
  if (!wire::parse_ip_range(text))
    input.reject("must be an IP address, a subnet such as 10.0.0.0/8, or a range such as 10.0.0.1-10.0.0.9");
  return text;
}

// Rejects unsupported settings instead of ignoring them, because they would promise a protection that does not exist.
void read_project_settings(const Input& input, state::ProjectSettings& settings) {
  for (const char* name : {"block_public_connections", "block_vpc_connections", "hipaa", "audit_log_level"})
    input[name].reject_if_set();
  for (const char* name : {"written_data_bytes", "data_transfer_bytes"}) input["quota"][name].reject_if_set();
  input["preload_libraries"]["enabled_libraries"].reject_if_set();
  state::ProjectQuota quota = settings.quota.value_or(state::ProjectQuota());
  visit_fields(quota, [&](const char* name, std::optional<int64_t>& value) {
    if (const Input limit = input["quota"][name]) value = limit.integer(0, kJsonIntegerMax, 0);
  });
  if (quota != state::ProjectQuota()) settings.quota = quota;
  if (const Input copies = input[kCopySetting]) settings.project_keys_copy_protected_branches = copies.flag();
  if (const Input access = input["point_in_time_access"])
    settings.point_in_time_access = access.one_of({"database_owners", "all_roles"});
  state::AllowedIps& allowed = settings.allowed_ips.emplace(settings.allowed_ips.value_or(state::AllowedIps()));
  allowed.protected_branches_only =
      input["allowed_ips"]["protected_branches_only"].flag(allowed.protected_branches_only);
  if (const Input ips = input["allowed_ips"]["ips"]) {
    allowed.ips.clear();
    for (const Input& each : ips.items(200)) allowed.ips.push_back(read_network(each));
  }
}

void change_inherited_role(Call& call, state::TenantConfig& tenant, const Input& input) {
  if (!input) return;
  std::optional<std::string>& stored = tenant.project.settings.max_inherited_role;
  const std::string limit = input.one_of({"none", "viewer", "member"});
  if (limit == stored.value_or("member")) return;  // A client may send back what it has read.
  const bool is_new_project = !call.path.contains("project");
  if (!is_new_project) authorize(call, Route{.method = "PATCH", .pattern = "P", .permission = Permission::kPeople});
  stored = call.audit_details["max_inherited_role"] = limit;
  std::optional<people::User>& creator = call.caller.user;  // Call::submit() has read it under the cluster lock.
  if (!is_new_project || !creator || creator->role_in(tenant) >= people::Role::kMember) return;
  people::drop_roles_in_removed_projects(call.cluster.config, *creator);
  creator->set_project_role(tenant, people::Role::kMember);
  call.cluster.stage(people::user_document(*creator));
}

// Adds steps that restart the running endpoints if the rights of the owner change.
void change_postgres_settings(Call& call, state::TenantConfig& tenant, control::Operation& operation,
                              const Input& input) {
  const control::InheritedSettings before = control::inherited_settings(call.cluster.config, tenant.id);
  state::ProjectSettings& settings = tenant.project.settings;
  if (const Input logical = input["enable_logical_replication"]) {
    // The owner may have created more roles with the REPLICATION attribute, which only this setting keeps from taking
    // base backups.
    if (before.logical_replication && !logical.flag()) logical.reject("cannot be turned off once it is on");
    settings.enable_logical_replication = logical.flag();
  }
  if (const Input superuser = input["superuser"]) {
    if (is_authorized(call, Permission::kServerCommand))
      settings.superuser = superuser.flag();
    else if (superuser.flag() != before.superuser)  // A client may send back what it has read.
      reject_request(kPermissionDenied, "settings.superuser cannot be changed through the API",
                     "The operator can change it with 'helium project set' on the server.");
  }
  if (const Input egress = input["egress"]) {
    if (!call.cluster.config.isolation.enabled)
      egress.reject("has no effect, because this cluster does not isolate tenants (see 'helium cluster isolate')");
    if (egress.text() != before.egress) {
      check_egress(call, egress);
      settings.egress = call.audit_details["egress"] = egress.text();
    }
  }
  if (input["pg_settings"]) read_project_pg_settings(call, input["pg_settings"], settings.pg_settings);

  const control::InheritedSettings after = control::inherited_settings(call.cluster.config, tenant.id);
  if (after.pg_settings != before.pg_settings) check_project_pg_settings(call, tenant, before.pg_settings);
  if (after.superuser != before.superuser) call.audit_details["superuser"] = after.superuser ? "true" : "false";
  if (after.superuser != before.superuser || after.logical_replication != before.logical_replication ||
      after.egress != before.egress)
    restart_running_endpoints(call, tenant.id, operation);
}

}  // namespace

void change_project(Call& call, state::TenantConfig& tenant, control::Operation& operation, const Input& input) {
  state::Project& project = tenant.project;
  if (input["name"]) or_reject(state::check_label("project", project.name = input["name"].text()));
  read_project_settings(input["settings"], project.settings);
  change_inherited_role(call, tenant, input["settings"]["max_inherited_role"]);

  const Input new_defaults = input["default_endpoint_settings"];
  state::Endpoint sample = default_endpoint(call, tenant, "sample");
  const state::ApiSettings size_before = sample.api_settings;
  read_endpoint_options(new_defaults, new_defaults["pg_settings"], sample);
  or_throw(control::check_size_is_allowed(call.cluster.config, size_before, sample.api_settings));
  if (new_defaults) or_throw(control::check_settings_fit_size(call.cluster.config, sample));
  sample.set_branch(control::default_branch(tenant));
  if (new_defaults["pg_settings"]) check_settings(call, sample);
  const state::ApiSettings& chosen = sample.api_settings;
  project.settings.default_endpoint_settings = {sample.settings, chosen.min_units, chosen.max_units,
                                                chosen.suspend_timeout_seconds};
  if (const Input retention = input["history_retention_seconds"]) {
    const int64_t seconds = retention.integer(0, INT32_MAX, 0);
    project.settings.history_retention_seconds = seconds;
    operation.holds.insert("history");
    operation.steps.push_back(
        {.kind = control::StepKind::kConfigure, .input = json_text({{"pitr_interval_seconds", seconds}})});
  }
  change_postgres_settings(call, tenant, operation, input["settings"]);
  project.updated_at = operation.created_at;
}

}  // namespace helium::api
