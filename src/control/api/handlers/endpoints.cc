// Handlers for endpoints. A read_only endpoint is a hot standby.
#include "control/state/names.h"
#include "control/core/operations/effects.h"
#include "control/core/endpoints/endpoint_start.h"
#include "control/core/endpoints/shared_memory_estimate.h"
#include "control/api/handlers/protection.h"
#include "control/api/views.h"
#include "common/http/client.h"

namespace helium::control_api {
namespace {

Endpoint take_endpoint(Call& call, Operation& operation, const char* action) {
  Endpoint endpoint = call.endpoint(call.path["endpoint"]);
  operation.action = action;
  operation.holds = {operation.endpoint_id = endpoint.id()};
  operation.shares = {operation.branch_id = endpoint.branch_id};
  return endpoint;
}

void read_own_options(Call& call, const Input& wanted, Endpoint& endpoint) {
  const auto before = endpoint.settings;
  read_endpoint_options(wanted, wanted["settings"]["pg_settings"], endpoint);
  wanted["settings"]["preload_libraries"]["enabled_libraries"].unsupported();
  if (wanted["name"]) must(made_public(check_label("endpoint", endpoint.service.label = wanted["name"].text())));
  endpoint.service.is_disabled = wanted["disabled"].flag(endpoint.service.is_disabled);
  endpoint.service.updated_at = unix_millis();
  if (endpoint.settings != before) try_settings(call, endpoint);
}

void create_endpoint(Call& call) {
  call.submit([&](Operation& operation, Instant) {
    const Input wanted = call.body["endpoint"];
    const TimelineConfig& timeline = call.branch(wanted["branch_id"].required().text());
    require_owner_if_protected(call, timeline);
    operation.action = "create_compute";
    operation.shares = {operation.branch_id = timeline.branch.id};
    order_endpoint(call, operation, timeline, wanted);
  });
}

void update_endpoint(Call& call) {
  call.submit([&](Operation& operation, Instant) {
    const Input wanted = call.body["endpoint"].required();
    Endpoint endpoint = take_endpoint(call, operation, "apply_config");
    if (wanted["branch_id"].text(endpoint.branch_id) != endpoint.branch_id)
      wanted["branch_id"].reject("cannot be changed", "Create a new endpoint on the other branch.");
    read_own_options(call, wanted, endpoint);
    operation.steps = {put_endpoint_step(endpoint)};
    if (endpoint.service.is_disabled) operation.steps.push_back({.kind = StepKind::kSuspend, .endpoint = endpoint.name});
  });
}

void delete_endpoint(Call& call) {
  call.submit([&](Operation& operation, Instant) {
    Endpoint endpoint = take_endpoint(call, operation, "suspend_compute");
    endpoint.service.is_disabled = true;  // Prevent clients from waking it between its stop and its removal.
    operation.steps = {put_endpoint_step(endpoint), {.kind = StepKind::kRemoveEndpoint, .endpoint = endpoint.name}};
  });
}

void switch_endpoint(Call& call, bool suspends, bool starts) {
  call.submit([&](Operation& operation, Instant) {
    const Endpoint endpoint = take_endpoint(call, operation, starts ? "start_compute" : "suspend_compute");
    if (suspends) operation.steps.push_back({.kind = StepKind::kSuspend, .endpoint = endpoint.name});
    if (starts) must(check_may_start(call.cluster, endpoint));
    if (starts) operation.steps.push_back({.kind = StepKind::kStart, .endpoint = endpoint.name});
  });
}

json changed_endpoint_answer(Call& call) {
  call.branch(call.operation.branch_id);
  std::vector<Endpoint> endpoints = ordered_endpoints(call);
  if (endpoints.empty()) endpoints = {call.endpoint(call.operation.endpoint_id)};
  return with_operation(call, "endpoint", endpoint_views(call, endpoints)[0]);
}

json get_endpoint(Call& call) {
  const Endpoint endpoint = call.endpoint(call.path["endpoint"]);
  json view = endpoint_views(call, {endpoint})[0];
  if (view["current_state"] != "active") return {{"endpoint", view}};
  if (const auto told = http::expect_ok(call_agent(call.cluster, endpoint, "GET", "/v1/activity", "", std::chrono::seconds(2)))) {
    json activity = parse_body(*told);
    view["last_active"] = rfc3339(unix_millis() - std::llround(1000 * activity.value("idle_seconds", 0.0)));
    view["keeps_awake"] = activity["keeps_awake"];
  }
  return {{"endpoint", view}};
}

json list_endpoints(Call& call) {
  const TimelineId only = call.path.contains("branch") ? call.branch().id : TimelineId();
  return {{"endpoints", endpoint_views(call, endpoints_on(call.cluster, {call.project().id, only}))}};
}

}  // namespace

bool is_api_setting(std::string_view name) {
  constexpr std::string_view kFronts[] = {"autovacuum", "default_", "effective_", "enable_", "max_parallel_", "track_", "vacuum_"};
  constexpr std::string_view kEnds[] = {"_mem", "_cost", "_timeout", "_buffers", "_per_transaction", "_collapse_limit"};
  constexpr std::string_view kOthers[] = {"jit", "max_connections", "max_prepared_transactions", "timezone", "wal_level",
                                          "hot_standby_feedback", "log_min_duration_statement"};
  return name.find_first_not_of("abcdefghijklmnopqrstuvwxyz_") == name.npos &&
         (std::ranges::any_of(kFronts, [&](auto front) { return name.starts_with(front); }) ||
          std::ranges::any_of(kEnds, [&](auto end) { return name.ends_with(end); }) || std::ranges::count(kOthers, name) > 0);
}

void try_settings(const Call& call, Endpoint endpoint) {
  // Check the shared memory first, because the trial start would allocate it. An amount that the operator has already
  // configured on the endpoint stays allowed.
  const double limit =
      static_cast<double>(::sysconf(_SC_PHYS_PAGES)) * static_cast<double>(::sysconf(_SC_PAGESIZE)) / 4;
  const double before =
      estimate_shared_memory(find_endpoint(call.cluster, endpoint.name).value_or(Endpoint()).settings);
  if (estimate_shared_memory(endpoint.settings) > std::max(limit, before)) {
    refuse(kBadRequest, "pg_settings need more shared memory than one endpoint may have on this server",
           "Lower shared_buffers, max_connections or max_locks_per_transaction.");
  }
  std::tie(endpoint.pg_port, endpoint.http_port) = must(choose_endpoint_ports(call.cluster));
  const Status checked = made_public(try_endpoint(call.cluster, endpoint));
  // PostgreSQL's message stays private if it contains a path. The caller still learns which field is at fault.
  if (!checked && checked.error().code == ErrorCode::kInvalid)
    throw Error{kBadRequest, "PostgreSQL does not accept these pg_settings", checked.error().full_text()};
  must(checked);
}

void read_endpoint_options(const Input& wanted, const Input& pg_settings, Endpoint& endpoint) {
  Service& service = endpoint.service;
  const Input least = wanted["autoscaling_limit_min_cu"], most = wanted["autoscaling_limit_max_cu"];
  service.min_units = least.number(0.25, 1024, std::min(service.min_units, most.number(0.25, 1024, 1024)));
  service.max_units = most.number(service.min_units, 1024, std::max(service.min_units, service.max_units));
  service.suspend_timeout_seconds = wanted["suspend_timeout_seconds"].integer(-1, 604'800, service.suspend_timeout_seconds);
  if (!pg_settings) return;
  std::erase_if(endpoint.settings, [](const auto& each) { return is_api_setting(each.first); });
  for (const auto& [name, value] : pg_settings.texts()) {
    if (!is_api_setting(name)) pg_settings[name].reject("cannot be set through the API", "Only the server's operator can change this setting.");
    if (!check_label("", value)) pg_settings[name].reject("must be a short, non-empty value without control characters");
    endpoint.settings[name] = value;
  }
}

void order_endpoint(Call& call, Operation& operation, const TimelineConfig& timeline, const Input& wanted) {
  const bool writes = wanted["type"].one_of({"read_write", "read_only"}) == "read_write";
  const std::vector<Endpoint> all = endpoints_on(call.cluster, {operation.tenant, {}});
  if (writes && (primary_among(all, timeline.id) || !operation.holds.insert("primary of " + timeline.branch.id).second))
    refuse(kConflict, "a read_write endpoint already exists on this branch");
  size_t count = all.size() + std::ranges::count(operation.steps, StepKind::kPutEndpoint, &Step::kind);
  for (const Operation& open : must(open_operations(call.cluster, operation.tenant)))
    count += std::ranges::count(open.steps, StepKind::kPutEndpoint, &Step::kind);
  if (const uint32_t limit = call.cluster.config.control.endpoints_max; count >= limit)
    refuse(kNotAllowed, fmt::format("the project has reached its limit of {} endpoints", limit), "Delete one first.");

  Endpoint endpoint{.name = readable_id("ep", hex(random_id_bytes())),
                    .tenant = operation.tenant,
                    .mode = writes ? EndpointMode::kPrimary : EndpointMode::kStandby,
                    .service = {.created_at = operation.created_at, .suspend_timeout_seconds = 0}};
  endpoint.put_on(timeline);
  const json stored = stored_settings(call.project().project);
  const Input defaults = Input(&stored, "")["default_endpoint_settings"];
  read_endpoint_options(defaults, defaults["pg_settings"], endpoint);
  read_own_options(call, wanted, endpoint);
  operation.holds.insert(operation.endpoint_id = endpoint.name);
  operation.steps.push_back(put_endpoint_step(endpoint));
}

Routes endpoint_routes() {
  return {
      {"GET", "P/endpoints", list_endpoints},
      {"GET", "B/endpoints", list_endpoints},
      {"POST", "P/endpoints", changed_endpoint_answer, create_endpoint, 201},
      {"GET", "P/endpoints/:endpoint", get_endpoint},
      {"PATCH", "P/endpoints/:endpoint", changed_endpoint_answer, update_endpoint},
      {"DELETE", "P/endpoints/:endpoint", changed_endpoint_answer, delete_endpoint},
      {"POST", "P/endpoints/:endpoint/start", changed_endpoint_answer,
       [](Call& call) { switch_endpoint(call, false, true); }, 200, Needs::kAnyWriter},
      {"POST", "P/endpoints/:endpoint/suspend", changed_endpoint_answer,
       [](Call& call) { switch_endpoint(call, true, false); }},
      {"POST", "P/endpoints/:endpoint/restart", changed_endpoint_answer,
       [](Call& call) { switch_endpoint(call, true, true); }},
  };
}

}  // namespace helium::control_api
