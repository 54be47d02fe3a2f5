// Implements `helium endpoint create`, `set`, `start`, `stop`, `restart` and `list`.

#include <fmt/format.h>

#include <algorithm>
#include <map>

#include "common/base/output.h"
#include "common/base/quantity.h"
#include "common/base/text/json.h"
#include "common/process/ports.h"
#include "common/state/endpoint.h"
#include "common/state/names.h"
#include "common/state/table.h"
#include "control/admin/changes.h"
#include "control/admin/commands.h"
#include "control/clients/storage_api.h"
#include "control/clients/timelines.h"
#include "control/core/branch_rules.h"
#include "control/core/catalog/catalog.h"
#include "control/core/computes/node_calls.h"
#include "control/core/endpoints/endpoint_start.h"
#include "control/core/endpoints/forced_stop.h"
#include "control/core/endpoints/ports.h"
#include "control/core/endpoints/registration.h"
#include "control/core/operations/effects.h"
#include "control/core/units/size_rules.h"
#include "control/store/endpoint_records.h"
#include "node/daemons/daemons.h"
#include "node/endpoints/agents.h"

namespace helium::admin {
namespace {

// Rejects a port that the user chose if it is in use, because a start on that port would fail.
Status check_chosen_port(const state::Cluster& cluster, std::optional<uint16_t> port) {
  if (!port || process::is_port_free({state::endpoint_host(cluster.config), *port})) return {};
  return fail(ErrorCode::kExists,
              fmt::format("port {} is taken by {}", *port, process::describe(process::find_port_user(*port))),
              "Choose another port.");
}

// Parses the value `text` of a size option into `stored_bytes`. An empty text changes nothing, and "auto" is stored as
// 0.
Status set_disk_size(std::string_view option, const std::string& text, uint64_t& stored_bytes) {
  constexpr uint64_t kMinBytes = 4 << 20;
  if (text.empty()) return {};
  const Result<uint64_t> bytes = text == "auto" ? 0 : parse_size(text);
  if (text != "auto" && (!bytes || *bytes < kMinBytes || *bytes > INT64_MAX))
    return fail(ErrorCode::kInvalid, fmt::format("invalid value '{}' for {}", text, option),
                "Specify a size of 4MB or more, such as 1GB, or 'auto'.");
  stored_bytes = *bytes;
  return {};
}

// Adds backpressure limits to the endpoint. The agent validates their names and values later, in
// check_endpoint_settings().
Status add_lag_limits(state::Endpoint& endpoint, const std::vector<std::string>& texts) {
  if (!texts.empty() && !endpoint.is_primary())
    return fail(ErrorCode::kInvalid, "--backpressure does not apply to a read-only endpoint", "Omit --backpressure.");
  for (const std::string& text : texts) {
    const size_t equals = text.find('=');
    if (equals == text.npos)
      return fail(ErrorCode::kInvalid, fmt::format("invalid value '{}' for --backpressure", text),
                  "Specify the lag and its limits, for example received=64MB:512MB.");
    endpoint.backpressure[text.substr(0, equals)] = text.substr(equals + 1);
  }
  return {};
}

Status choose_mode(state::Cluster& cluster, const EndpointCreateOptions& options, const state::TimelineConfig& branch,
                   state::Endpoint& endpoint) {
  if (options.hot_standby) endpoint.mode = EndpointMode::kStandby;
  if (options.moment.lsn.empty() && options.moment.time.empty()) return {};
  HELIUM_ASSIGN(const clients::LeasedPoint point,
                clients::lease_point_in_time(cluster.config, endpoint.tenant, branch, options.moment));
  endpoint.mode = EndpointMode::kStatic;
  endpoint.lsn = point.renewal_lsn;
  endpoint.set_branch(*cluster.config.find_timeline({endpoint.tenant, point.timeline}));
  return {};
}

// Returns the LSN to list for the endpoint, or null if it is unknown. `silent` collects the pageservers that do not
// respond.
json listed_lsn(const state::Cluster& cluster, const state::Endpoint& endpoint, state::ComputeState state,
                std::set<uint64_t>& silent) {
  if (endpoint.mode == EndpointMode::kStatic) return to_string(endpoint.lsn);
  if (endpoint.mode == EndpointMode::kStandby && state == state::ComputeState::kRunning) {
    json status = try_parse_json(control::fetch_agent_status(cluster, endpoint).value_or(""));
    return status.is_object() ? status["lsn"] : json();
  }
  const uint64_t pageserver = cluster.config.pageserver_of(endpoint.tenant).id;
  if (silent.contains(pageserver)) return {};
  const Result<clients::PageserverTimeline> timeline =
      clients::pageserver_timeline(cluster.config, {endpoint.tenant, endpoint.timeline});
  if (!timeline && !clients::check_pageserver(cluster.config, pageserver)) silent.insert(pageserver);
  return timeline ? json(to_string(timeline->last_record_lsn)) : json();
}

// After its directory was deleted, an endpoint that a command created can be created again on the same branch.
// `branch_id` is empty if the branch is not known yet.
Status check_endpoint_name_unused(const state::Cluster& cluster, const std::string& name,
                                  const std::string& branch_id = "") {
  const Result<state::Endpoint> found = control::find_endpoint(cluster, name);
  if (!found && found.error().code == ErrorCode::kNotFound) return {};
  if (found && found->api_settings.created_at == 0 && (branch_id.empty() || branch_id == found->branch_id) &&
      state::is_local(cluster.config, *found) && !std::filesystem::exists(cluster.endpoint_files(name).dir))
    return {};
  return fail(ErrorCode::kExists, fmt::format("endpoint '{}' already exists", name),
              fmt::format("Start it with 'helium endpoint start {0}', change it with 'helium endpoint set {0}', or "
                          "remove it with 'helium endpoint stop {0} --destroy'.",
                          name));
}

void plan_endpoint_step(control::Operation& operation, const char* action, const state::Endpoint& endpoint,
                        control::Step step) {
  operation.action = action;
  operation.holds = {operation.endpoint_id = endpoint.id()};
  operation.shares = {operation.branch_id = endpoint.branch_id};
  operation.steps = {std::move(step)};
}

Status destroy_stopped_endpoint(state::Cluster& cluster, const state::Endpoint& endpoint) {
  const auto plan = [&](state::TenantConfig&, control::Operation& operation, state::Instant) -> Status {
    plan_endpoint_step(operation, "suspend_compute", endpoint,
                       {.kind = control::StepKind::kRemoveEndpoint, .endpoint = endpoint.name});
    return {};
  };
  const bool has_tenant = cluster.config.find_tenant(endpoint.tenant) != nullptr;
  if (has_tenant) {
    const Status done = change_tenant(cluster, endpoint.tenant, plan);
    if (done || done.error().code != ErrorCode::kNoSpace) return done;
  }
  // An operation can be stored neither without a tenant nor on a full disk, where this command is a way to free space.
  return control::remove_endpoints(cluster, {endpoint});
}

// Stops the agent. A launch in progress is waited for first, because its agent would start after the stop.
Status stop_launched_compute(state::Cluster& cluster, const state::Endpoint& endpoint, node::StopMode mode) {
  constexpr Timeout kLaunchTimeout = std::chrono::seconds(10);
  if (!control::find_compute(cluster, endpoint)) (void)state::lock_timeline(cluster, endpoint.timeline, kLaunchTimeout);
  return control::stop_compute(cluster, endpoint.name, mode);
}

Status set_units(const state::ClusterConfig& config, const UnitOptions& units, state::Endpoint& endpoint) {
  double &min = endpoint.api_settings.min_units, &max = endpoint.api_settings.max_units;
  min = units.min.value_or(std::min(min, units.max.value_or(min)));
  max = units.max.value_or(std::max(min, max));
  if (wire::kUnitsMin <= min && min <= max && max <= wire::kUnitsMax)
    return control::check_settings_fit_size(config, endpoint);
  return fail(ErrorCode::kInvalid, fmt::format("an endpoint cannot have {} to {} compute units", min, max),
              "Choose numbers from 0.25 to 1024, with --min-cu no higher than --max-cu.");
}

// Loads an endpoint after finishing its tenant's interrupted commands, so that none of them takes effect afterwards.
Result<state::Endpoint> prepare_endpoint(state::Cluster& cluster, const std::string& name) {
  HELIUM_ASSIGN(const state::Endpoint endpoint, control::load_endpoint(cluster, name));
  (void)prepare_tenant(cluster, to_string(endpoint.tenant));  // If the tenant is missing, the start says what to do.
  return endpoint;
}

Status apply_options(const state::ClusterConfig& config, const EndpointOptions& options, state::Endpoint& endpoint) {
  for (const std::string& text : options.settings) {
    HELIUM_ASSIGN(const auto setting, state::parse_setting(text));
    endpoint.settings[setting.first] = setting.second;
  }
  HELIUM_TRY(add_lag_limits(endpoint, options.backpressure));
  HELIUM_TRY(set_disk_size("--cache-size", options.cache_size, endpoint.cache_bytes));
  HELIUM_TRY(set_disk_size("--temp-limit", options.temp_limit, endpoint.temp_limit_bytes));
  endpoint.pg_port = options.pg_port.value_or(endpoint.pg_port);
  endpoint.http_port = options.http_port.value_or(endpoint.http_port);
  endpoint.has_fixed_ports |= options.pg_port || options.http_port;
  return set_units(config, options.units, endpoint);
}

}  // namespace

Status create_endpoint(state::Cluster& cluster, const EndpointCreateOptions& options) {
  HELIUM_TRY(state::check_name("endpoint", options.name));
  HELIUM_TRY(check_endpoint_name_unused(cluster, options.name));
  HELIUM_ASSIGN(const TenantId tenant_id, prepare_tenant(cluster, options.tenant_id));
  const state::TenantConfig* tenant = cluster.config.find_tenant(tenant_id);
  const std::string branch_name = control::branch_name_or_default(*tenant, options.branch_name);
  HELIUM_ASSIGN(const state::TimelineConfig* timeline, clients::find_branch(*tenant, branch_name));
  if (options.pg_version && *options.pg_version != timeline->pg_version) {
    return fail(ErrorCode::kInvalid,
                fmt::format("branch '{}' uses PostgreSQL {}, not {}", timeline->branch_name, timeline->pg_version,
                            *options.pg_version),
                "Omit --pg-version.");
  }
  state::Endpoint endpoint{.name = options.name, .tenant = tenant_id};
  endpoint.has_fixed_ports = false;
  endpoint.set_branch(*timeline);
  HELIUM_TRY(control::check_may_start(cluster, endpoint));
  HELIUM_TRY(choose_mode(cluster, options, *timeline, endpoint));
  endpoint.api_settings.min_units = control::default_min_units(cluster.config);
  HELIUM_TRY(apply_options(cluster.config, options, endpoint));
  if (!options.pg_port || !options.http_port) {
    const Result<state::Endpoint> existing = control::find_endpoint(cluster, options.name);
    HELIUM_ASSIGN(const auto ports, existing ? std::pair(existing->pg_port, existing->http_port)
                                             : control::choose_endpoint_ports(cluster));
    endpoint.pg_port = options.pg_port.value_or(ports.first);
    endpoint.http_port = options.http_port.value_or(ports.second);
  }
  HELIUM_TRY(control::check_ports_unused(cluster, endpoint));
  HELIUM_TRY(check_chosen_port(cluster, options.pg_port));
  HELIUM_TRY(check_chosen_port(cluster, options.http_port));
  if (!endpoint.settings.empty() || !options.backpressure.empty())
    HELIUM_TRY(control::check_endpoint_settings(cluster, endpoint));
  if (endpoint.name != endpoint.branch_name && tenant->find_branch(endpoint.name) != nullptr)
    print_progress("endpoint '{0}' is on branch '{1}', not on '{0}'. Use --branch-name to choose the branch.",
                   endpoint.name, endpoint.branch_name);
  // Names are unique among all tenants, so the operation's own locks, which cover one tenant, do not protect the name.
  HELIUM_ASSIGN(const state::WorkLock name_lock, state::WorkLock::acquire(cluster, "endpoint " + endpoint.name));
  const auto plan = [&](state::TenantConfig& current, control::Operation& operation, state::Instant) -> Status {
    HELIUM_TRY(check_endpoint_name_unused(cluster, endpoint.name, endpoint.branch_id));
    HELIUM_ASSIGN(const state::TimelineConfig* branch, clients::find_branch(current, branch_name));
    if (endpoint.mode != EndpointMode::kStatic) endpoint.set_branch(*branch);
    HELIUM_TRY(control::check_may_start(cluster, endpoint));
    plan_endpoint_step(operation, "create_compute", endpoint, control::put_endpoint_step(endpoint));
    return {};
  };
  return change_tenant(cluster, tenant_id, plan);
}

Status set_endpoint(state::Cluster& cluster, const EndpointSetOptions& options) {
  HELIUM_ASSIGN(const state::WorkLock name_lock, state::WorkLock::acquire(cluster, "endpoint " + options.name));
  HELIUM_ASSIGN(state::Endpoint before, control::load_endpoint(cluster, options.name));
  HELIUM_TRY(prepare_tenant(cluster, to_string(before.tenant)));
  HELIUM_TRY(cluster.refresh());
  HELIUM_ASSIGN(before, control::load_endpoint(cluster, options.name));
  state::Endpoint endpoint = before;
  if (options.settings.empty() && options.unset.empty() && options.backpressure.empty() && options.cache_size.empty() &&
      options.temp_limit.empty() && !options.pg_port && !options.http_port && !options.units.min &&
      !options.units.max) {
    return fail(ErrorCode::kInvalid, "nothing to change",
                "Pass -c name=value, --unset name, --min-cu, --max-cu, --cache-size, --temp-limit, --backpressure, "
                "--pg-port or --http-port.");
  }
  for (const std::string& name : options.unset) {
    if (endpoint.settings.erase(name) == 0) {
      std::vector<std::string> names;
      for (const auto& [each, value] : endpoint.settings) names.push_back(each);
      return fail(ErrorCode::kNotFound, fmt::format("endpoint '{}' has no setting '{}' (its settings: {})",
                                                    endpoint.name, name, state::join_names(names)));
    }
  }
  HELIUM_TRY(apply_options(cluster.config, options, endpoint));

  HELIUM_TRY(control::check_ports_unused(cluster, endpoint));
  if (endpoint.pg_port != before.pg_port) HELIUM_TRY(check_chosen_port(cluster, endpoint.pg_port));
  if (endpoint.http_port != before.http_port) {
    // The HTTP port cannot change while the endpoint runs, because stop and status requests use the stored port to
    // reach the endpoint's agent (compute_ctl).
    if (control::find_compute(cluster, before)) {
      return fail(ErrorCode::kInvalid,
                  fmt::format("cannot change the HTTP port of endpoint '{}' while it is running", endpoint.name),
                  fmt::format("Run 'helium endpoint stop {}' first.", endpoint.name));
    }
    HELIUM_TRY(check_chosen_port(cluster, endpoint.http_port));
  }
  if (!endpoint.settings.empty() || !options.backpressure.empty())
    HELIUM_TRY(control::check_endpoint_settings(cluster, endpoint));
  const auto plan = [&](state::TenantConfig&, control::Operation& operation, state::Instant) -> Status {
    HELIUM_ASSIGN(const state::Endpoint current, control::load_endpoint(cluster, options.name));
    if (current.settings != before.settings || current.api_settings != before.api_settings ||
        current.timeline != before.timeline)
      return fail(ErrorCode::kExists, fmt::format("another operation has just changed endpoint '{}'", options.name),
                  "Run the command again.");
    plan_endpoint_step(operation, "apply_config", endpoint, control::put_endpoint_step(endpoint));
    return {};
  };
  HELIUM_TRY(change_tenant(cluster, before.tenant, plan));
  if (cluster.config.compute_limits.enabled && endpoint.api_settings != before.api_settings)
    print_line(
        "The limits on processor time and memory change within seconds. Everything else changes at the next start.");
  if (control::find_compute(cluster, before))
    print_line("endpoint {0} is still running with its previous settings. Run 'helium endpoint restart {0}' to "
               "apply the change.",
               before.name);
  return {};
}

Status start_endpoint(state::Cluster& cluster, const std::string& name, bool take_over,
                      control::CacheStartOptions cache_options) {
  HELIUM_ASSIGN(const state::Endpoint endpoint, prepare_endpoint(cluster, name));
  if (take_over && !endpoint.is_primary()) {
    return fail(ErrorCode::kInvalid, fmt::format("endpoint '{}' is read-only and cannot take over its branch", name),
                fmt::format("Create a read-write endpoint with 'helium endpoint create NAME --branch-name {}', and "
                            "start it with --take-over.",
                            endpoint.branch_name));
  }
  return control::run_process_command(cluster, endpoint, {control::StepKind::kStart}, [&] {
    return control::start_one_endpoint(
        cluster, name, take_over ? control::IfBranchInUse::kTakeOver : control::IfBranchInUse::kRefuse, cache_options);
  });
}

Status start_all_endpoints(state::Cluster& cluster) {
  HELIUM_ASSIGN(const std::vector<state::Endpoint> endpoints, control::load_endpoints(cluster));
  if (endpoints.empty())
    return fail(ErrorCode::kNotFound, "there are no endpoints", "Create one with 'helium endpoint create NAME'.");
  // The name of the primary endpoint to start on each branch: the one that ran last, or else the first by name.
  std::map<TimelineId, std::string> chosen;
  for (const state::Endpoint& each : endpoints) {
    if (each.is_primary() && (each.autostart || !chosen.contains(each.timeline))) chosen[each.timeline] = each.name;
  }
  std::vector<std::string> names;
  for (const state::Endpoint& each : endpoints) {
    if (const std::string& primary = chosen[each.timeline]; !each.is_primary() || primary == each.name)
      names.push_back(each.name);
    else
      print_line("endpoint {} is not started, because {} serves branch '{}'", each.name, primary, each.branch_name);
  }
  std::ranges::sort(names);
  return control::start_endpoints(cluster, names);
}

Status stop_endpoint(state::Cluster& cluster, const std::string& name, node::StopMode mode, bool destroy) {
  HELIUM_ASSIGN(const state::Endpoint endpoint, control::load_endpoint(cluster, name));
  const auto stop = [&] {
    // Save the PostgreSQL roles in control.db while the server can still be queried. A later restore of the branch
    // keeps the current passwords, including those that were changed in SQL.
    if (mode == node::StopMode::kFast || destroy) (void)control::save_observed_catalog(cluster, endpoint);
    return stop_launched_compute(cluster, endpoint, mode);
  };
  if (destroy) {
    // Ignore an unclean stop. It only loses the contents of unlogged tables, which are about to be removed anyway.
    if (const Status stopped = stop(); !stopped && stopped.error().code != kUncleanStop) return stopped;
    HELIUM_ASSIGN(const state::Endpoint current, control::load_endpoint(cluster, name));
    return destroy_stopped_endpoint(cluster, current);
  }
  return control::run_process_command(cluster, endpoint, {control::StepKind::kSuspend}, [&]() -> Status {
    const Status stopped = stop();
    if (!stopped && stopped.error().code != kUncleanStop) return stopped;
    HELIUM_ASSIGN(const state::ClusterLock lock, cluster.take_lock());
    HELIUM_TRY(cluster.load(endpoint.tenant));
    HELIUM_TRY(control::clear_autostart(cluster, name));
    return stopped;
  });
}

Status restart_endpoint(state::Cluster& cluster, const std::string& name, node::StopMode mode,
                        control::CacheStartOptions cache_options) {
  HELIUM_ASSIGN(const state::Endpoint endpoint, prepare_endpoint(cluster, name));
  // Unlike `endpoint stop`, a restart does not clear the endpoint's autostart flag. If the start below fails, the next
  // 'helium start' therefore tries to start the endpoint again.
  const auto restart = [&]() -> Status {
    const Status stopped = stop_launched_compute(cluster, endpoint, mode);
    if (!stopped && stopped.error().code != kUncleanStop) return stopped;
    const Status started = control::start_one_endpoint(cluster, name, control::IfBranchInUse::kRefuse, cache_options);
    if (!started && !stopped) print_line("warning: {}", stopped.error().full_text());
    return started ? stopped : started;
  };
  return control::run_process_command(cluster, endpoint, {control::StepKind::kSuspend, control::StepKind::kStart},
                                      restart);
}

// The names of endpoints are unique in the cluster, so a project only restricts them. An empty name means all
// endpoints.
Status check_endpoint_is_in(state::Cluster& cluster, const std::string& project, const std::string& name) {
  HELIUM_ASSIGN(const state::TenantConfig* tenant, clients::find_tenant(cluster.config, project));
  const Result<state::Endpoint> endpoint = control::find_endpoint(cluster, name);
  if (name.empty() && cluster.config.tenants.size() > 1) {
    return fail(ErrorCode::kInvalid, fmt::format("--all covers all projects, but project '{}' is selected", project),
                "Name an endpoint, or leave out --project and unset HELIUM_PROJECT.");
  }
  if (!endpoint || endpoint->tenant == tenant->id) return {};
  return fail(ErrorCode::kInvalid, fmt::format("endpoint '{}' does not belong to project '{}'", name, project),
              fmt::format("If you mean it, pass --project {}.", to_string(endpoint->tenant)));
}

Status list_endpoints(state::Cluster& cluster, const std::string& tenant_id, bool as_json) {
  std::optional<TenantId> only;
  if (!tenant_id.empty()) {
    HELIUM_ASSIGN(const state::TenantConfig* tenant, clients::find_tenant(cluster.config, tenant_id));
    only = tenant->id;
  }
  json list = json::array();
  std::set<uint64_t> silent;
  HELIUM_ASSIGN(const std::vector<state::Endpoint> endpoints, control::load_endpoints(cluster));
  for (const state::Endpoint& endpoint : endpoints) {
    if (only && endpoint.tenant != *only) continue;
    const state::ComputeState found = control::compute_state(cluster, endpoint);
    list.push_back({{"name", endpoint.name},
                    {"address", state::postgres_address(cluster, endpoint)},
                    {"http_port", endpoint.http_port},
                    {"node", state::node_name_of(cluster.config, endpoint)},
                    {"connection_string", node::direct_uri(cluster, endpoint)},
                    {"tenant_id", to_string(endpoint.tenant)},
                    {"timeline_id", to_string(endpoint.timeline)},
                    {"branch_name", endpoint.branch_name},
                    {"pg_version", endpoint.pg_version},
                    {"mode", mode_name(endpoint.mode)},
                    {"lsn", listed_lsn(cluster, endpoint, found, silent)},
                    {"settings", endpoint.settings},
                    {"status", control::describe_state(cluster, endpoint, found)}});
  }
  const auto status = [](const json& each) {
    return each.value("status", "") + (each["mode"] == "primary" ? "" : " (" + each.value("mode", "") + ")");
  };
  state::Columns columns{{"ENDPOINT", "name"},           {"ADDRESS", "address"}, {"TIMELINE", "timeline_id"},
                         {"BRANCH NAME", "branch_name"}, {"LSN", "lsn"},         {"STATUS", status}};
  if (cluster.config.has_network()) columns.emplace(columns.begin() + 1, "NODE", "node");
  return state::print_list(list, as_json, columns);
}

}  // namespace helium::admin
