// Handlers for endpoints. A read_only endpoint is a hot standby.
#include "common/http/client.h"
#include "common/state/endpoint.h"
#include "common/state/names.h"
#include "common/state/work_lock.h"
#include "control/api/access/authorize.h"
#include "control/api/access/restricted_keys.h"
#include "control/api/call.h"
#include "control/api/views.h"
#include "control/core/branch_rules.h"
#include "control/core/computes/node_calls.h"
#include "control/core/endpoints/endpoint_start.h"
#include "control/core/endpoints/inherited_settings.h"
#include "control/core/endpoints/registration.h"
#include "control/core/endpoints/shared_memory_estimate.h"
#include "control/core/operations/effects.h"
#include "control/core/units/size_rules.h"
#include "control/store/endpoint_records.h"
#include "control/api/handlers/refreshes.h"

namespace helium::api {
namespace {

state::Endpoint lock_endpoint(Call& call, control::Operation& operation, const char* action) {
  state::Endpoint endpoint = call.endpoint(call.path["endpoint"]);
  operation.action = action;
  operation.holds = {operation.endpoint_id = endpoint.id()};
  operation.shares = {operation.branch_id = endpoint.branch_id};
  return endpoint;
}

// Starts PostgreSQL with the endpoint's settings as a trial, and throws if it rejects them.
void try_settings(Call& call, state::Endpoint endpoint) {
  // Each trial allocates PostgreSQL's shared memory, so a project runs only one at a time.
  const state::WorkLock lock =
      or_throw(state::WorkLock::acquire(call.cluster, "the settings of tenant " + to_string(endpoint.tenant)));
  const Status checked = control::make_public(control::check_endpoint_settings(call.cluster, endpoint));
  // make_public() leaves the error as kInvalid if PostgreSQL's message contains a path, which API callers must not see.
  // Give them a generic message that at least names pg_settings as the cause.
  if (!checked && checked.error().code == ErrorCode::kInvalid)
    throw Error{kInvalidRequest, "PostgreSQL does not accept these pg_settings", checked.error().full_text()};
  or_throw(checked);
  call.accepted_settings.push_back(std::move(endpoint));
}

void read_endpoint_fields(Call& call, const Input& input, state::Endpoint& endpoint) {
  const auto before = endpoint.settings;
  const state::ApiSettings size_before = endpoint.api_settings;
  read_endpoint_options(input, input["settings"]["pg_settings"], endpoint);
  input["settings"]["preload_libraries"]["enabled_libraries"].reject_if_set();
  if (input["name"]) or_reject(state::check_label("endpoint", endpoint.api_settings.label = input["name"].text()));
  endpoint.api_settings.is_disabled = input["disabled"].flag(endpoint.api_settings.is_disabled);
  endpoint.api_settings.updated_at = state::unix_millis();
  or_throw(control::check_size_is_allowed(call.cluster.config, size_before, endpoint.api_settings));
  if (call.key.is_restricted() && call.cluster.config.compute_limits.enabled &&
      (endpoint.api_settings.min_units > size_before.min_units ||
       endpoint.api_settings.max_units > size_before.max_units))
    reject_request(kPermissionDenied, "this API key cannot choose a size above the project's default");
  if (endpoint.settings != before || endpoint.api_settings.max_units < size_before.max_units)
    or_throw(control::check_settings_fit_size(call.cluster.config, endpoint));
  if (endpoint.settings != before) check_settings(call, endpoint);
}

void create_endpoint(Call& call, control::Operation& operation, state::Instant) {
  const Input input = call.body["endpoint"];
  const state::TimelineConfig& timeline = call.branch(input["branch_id"].required().text());
  authorize(call, Permission::kChange, {.timeline = &timeline});
  operation.action = "create_compute";
  operation.shares = {operation.branch_id = timeline.branch.id};
  plan_endpoint(call, operation, timeline, input);
  if (const auto refresh = or_throw(control::load_refresh(call.cluster, timeline.branch.id)))
    apply_read_only_default(*refresh, operation);
}

void update_endpoint(Call& call, control::Operation& operation, state::Instant) {
  const Input input = call.body["endpoint"].required();
  state::Endpoint endpoint = lock_endpoint(call, operation, "apply_config");
  if (input["branch_id"].text(endpoint.branch_id) != endpoint.branch_id)
    input["branch_id"].reject("cannot be changed", "Create a new endpoint on the other branch.");
  read_endpoint_fields(call, input, endpoint);
  operation.steps = {control::put_endpoint_step(endpoint)};
  if (endpoint.api_settings.is_disabled)
    operation.steps.push_back({.kind = control::StepKind::kSuspend, .endpoint = endpoint.name});
}

void delete_endpoint(Call& call, control::Operation& operation, state::Instant) {
  state::Endpoint endpoint = lock_endpoint(call, operation, "suspend_compute");
  endpoint.api_settings.is_disabled = true;  // Prevent clients from waking it between its stop and its removal.
  operation.steps = {control::put_endpoint_step(endpoint),
                     {.kind = control::StepKind::kRemoveEndpoint, .endpoint = endpoint.name}};
}

void suspend_endpoint(Call& call, control::Operation& operation, state::Instant) {
  const state::Endpoint endpoint = lock_endpoint(call, operation, "suspend_compute");
  operation.steps.push_back({.kind = control::StepKind::kSuspend, .endpoint = endpoint.name});
}

void start_endpoint(Call& call, control::Operation& operation, state::Instant) {
  const state::Endpoint endpoint = lock_endpoint(call, operation, "start_compute");
  or_throw(control::check_may_start(call.cluster, endpoint));
  operation.steps.push_back({.kind = control::StepKind::kStart, .endpoint = endpoint.name});
}

void restart_endpoint(Call& call, control::Operation& operation, state::Instant now) {
  suspend_endpoint(call, operation, now);
  start_endpoint(call, operation, now);
}

json changed_endpoint_response(Call& call) {
  call.branch(call.operation.branch_id);
  std::vector<state::Endpoint> endpoints = planned_endpoints(call);
  if (endpoints.empty()) endpoints = {call.endpoint(call.operation.endpoint_id)};
  return with_operation(call, "endpoint", endpoint_views(call, endpoints)[0]);
}

json get_endpoint(Call& call) {
  const state::Endpoint endpoint = call.endpoint(call.path["endpoint"]);
  json view = endpoint_views(call, {endpoint})[0];
  if (view["current_state"] != "active") return {{"endpoint", view}};
  if (const auto response = http::expect_ok(
          control::call_agent(call.cluster, endpoint, "GET", "/v1/activity", "", std::chrono::seconds(2)))) {
    json activity = parse_body(*response);
    view["last_active"] = rfc3339(state::unix_millis() - std::llround(1000 * activity.value("idle_seconds", 0.0)));
    view["keeps_awake"] = activity["keeps_awake"];
  }
  return {{"endpoint", view}};
}

json list_endpoints(Call& call) {
  const TimelineId only = call.path.contains("branch") ? call.branch().id : TimelineId();
  std::vector<state::Endpoint> endpoints = or_throw(control::endpoints_on(call.cluster, {call.project().id, only}));
  std::erase_if(endpoints, [&](const state::Endpoint& each) {
    return !is_authorized(call, Permission::kUseBranch, {.branch_id = each.branch_id});
  });
  return {{"endpoints", endpoint_views(call, endpoints)}};
}

}  // namespace

bool is_api_setting(std::string_view name) {
  constexpr std::string_view kPrefixes[] = {"autovacuum",    "default_", "effective_", "enable_",
                                            "max_parallel_", "track_",   "vacuum_"};
  constexpr std::string_view kSuffixes[] = {"_mem",           "_cost", "_timeout", "_buffers", "_per_transaction",
                                            "_collapse_limit"};
  constexpr std::string_view kExactNames[] = {
      "jit",       "max_connections",      "max_prepared_transactions", "timezone",
      "wal_level", "hot_standby_feedback", "log_min_duration_statement"};
  return name.find_first_not_of("abcdefghijklmnopqrstuvwxyz_") == name.npos &&
         (std::ranges::any_of(kPrefixes, [&](auto prefix) { return name.starts_with(prefix); }) ||
          std::ranges::any_of(kSuffixes, [&](auto suffix) { return name.ends_with(suffix); }) ||
          std::ranges::count(kExactNames, name) > 0);
}

void check_shared_memory(const std::map<std::string, std::string>& before,
                         const std::map<std::string, std::string>& after) {
  const double limit =
      static_cast<double>(::sysconf(_SC_PHYS_PAGES)) * static_cast<double>(::sysconf(_SC_PAGESIZE)) / 4;
  if (control::estimate_shared_memory(after) > std::max(limit, control::estimate_shared_memory(before))) {
    reject_request(kInvalidRequest, "pg_settings need more shared memory than one endpoint may have on this server",
                   "Lower shared_buffers, max_connections or max_locks_per_transaction.");
  }
}

void check_settings(Call& call, state::Endpoint endpoint) {
  // Reject settings that need too much shared memory first, because check_endpoint_settings() runs PostgreSQL, which
  // would allocate it.
  const state::ClusterConfig& config = call.cluster.config;
  const state::Endpoint stored = control::find_endpoint(call.cluster, endpoint.name).value_or(state::Endpoint());
  endpoint.settings = control::effective_pg_settings(config, endpoint.tenant, endpoint.settings);
  check_shared_memory(control::effective_pg_settings(config, endpoint.tenant, stored.settings), endpoint.settings);
  const auto has_same_settings = [&](const state::Endpoint& each) {
    return each.settings == endpoint.settings && each.mode == endpoint.mode && each.pg_version == endpoint.pg_version;
  };
  if (std::ranges::none_of(call.accepted_settings, has_same_settings))
    throw SlowCheckNeeded{[&call, endpoint] { try_settings(call, endpoint); }};
}

void read_endpoint_options(const Input& input, const Input& pg_settings, state::Endpoint& endpoint) {
  state::ApiSettings& service = endpoint.api_settings;
  const Input min_units = input["autoscaling_limit_min_cu"], max_units = input["autoscaling_limit_max_cu"];
  service.min_units = min_units.number(0.25, 1024, std::min(service.min_units, max_units.number(0.25, 1024, 1024)));
  service.max_units = max_units.number(service.min_units, 1024, std::max(service.min_units, service.max_units));
  service.suspend_timeout_seconds =
      input["suspend_timeout_seconds"].integer(-1, 604'800, service.suspend_timeout_seconds);
  if (!pg_settings) return;
  std::erase_if(endpoint.settings, [](const auto& each) { return is_api_setting(each.first); });
  for (const auto& [name, value] : pg_settings.string_map()) {
    if (!is_api_setting(name))
      pg_settings[name].reject("cannot be set through the API", "Only the server's operator can change this setting.");
    if (!state::check_label("", value))
      pg_settings[name].reject("must be a short, non-empty value without control characters");
    endpoint.settings[name] = value;
  }
}

state::Endpoint default_endpoint(const Call& call, const state::TenantConfig& tenant, std::string name) {
  const state::EndpointDefaults defaults = tenant.project.settings.default_endpoint_settings.value_or(
      state::EndpointDefaults{.min_units = control::default_min_units(call.cluster.config)});
  state::Endpoint endpoint{.name = std::move(name), .tenant = tenant.id, .settings = defaults.pg_settings};
  endpoint.api_settings = {.suspend_timeout_seconds = defaults.suspend_timeout_seconds,
                           .min_units = defaults.min_units,
                           .max_units = std::max(defaults.min_units, defaults.max_units)};
  return endpoint;
}

void plan_endpoint(Call& call, control::Operation& operation, const state::TimelineConfig& timeline,
                   const Input& input) {
  const bool is_primary = input["type"].one_of({"read_write", "read_only"}) == "read_write";
  if (is_primary && (call.find_primary(timeline) || !operation.holds.insert("primary of " + timeline.branch.id).second))
    reject_request(kObjectConflict, "a read_write endpoint already exists on this branch");
  or_throw(control::check_has_no_source(timeline));
  check_restricted_endpoints(call, operation, timeline);

  state::Endpoint endpoint = default_endpoint(call, call.project(), state::readable_id("ep", hex(random_id_bytes())));
  endpoint.mode = is_primary ? EndpointMode::kPrimary : EndpointMode::kStandby;
  endpoint.api_settings.created_at = operation.created_at;
  endpoint.set_branch(timeline);
  read_endpoint_fields(call, input, endpoint);
  operation.holds.insert(operation.endpoint_id = endpoint.name);
  operation.steps.push_back(control::put_endpoint_step(endpoint));
}

Routes endpoint_routes() {
  using enum Permission;
  return {
      {"GET", "P/endpoints", kRead, list_endpoints},
      {"GET", "B/endpoints", kRead, list_endpoints},
      {"POST", "P/endpoints", kChange, changed_endpoint_response, submit_plan<create_endpoint>, 201},
      {"GET", "P/endpoints/:endpoint", kRead, get_endpoint},
      {"PATCH", "P/endpoints/:endpoint", kChange, changed_endpoint_response, submit_plan<update_endpoint>},
      {"DELETE", "P/endpoints/:endpoint", kChange, changed_endpoint_response, submit_plan<delete_endpoint>},
      {"POST", "P/endpoints/:endpoint/start", kAnyWriter, changed_endpoint_response, submit_plan<start_endpoint>},
      {"POST", "P/endpoints/:endpoint/suspend", kChange, changed_endpoint_response, submit_plan<suspend_endpoint>},
      {"POST", "P/endpoints/:endpoint/restart", kChange, changed_endpoint_response, submit_plan<restart_endpoint>},
  };
}

}  // namespace helium::api
