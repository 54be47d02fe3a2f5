// Implements `helium endpoint create`, `set`, `start`, `stop`, `restart` and `list`.

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <nlohmann/json.hpp>

#include "common/base/quantity.h"
#include "cli/commands/commands.h"
#include "cli/text.h"
#include "control/state/names.h"
#include "common/base/output.h"
#include "common/process/ports.h"
#include "control/core/catalog/catalog.h"
#include "control/core/endpoints/endpoint_start.h"
#include "control/clients/storage_api.h"
#include "control/clients/timelines.h"

namespace helium::cli {
namespace {

namespace fs = std::filesystem;
using nlohmann::json;

Status check_running_settings(const Cluster& cluster, const Endpoint& endpoint) {
  if (!find_compute(cluster, endpoint)) return {};
  say("endpoint {} is still running with its previous settings. Run 'helium endpoint restart {}' to apply the change.", endpoint.name, endpoint.name);
  return {};
}

// Rejects a port that the user chose if it is in use, because a start on that port would fail.
Status check_chosen_port(const Cluster& cluster, std::optional<uint16_t> port) {
  if (!port || is_port_free({cluster.config.host, *port})) return {};
  return fail(ErrorCode::kExists,
              fmt::format("port {} is taken by {}", *port, describe(find_port_user(*port))),
              "Choose another port.");
}

Status add_settings(Endpoint& endpoint, const std::vector<std::string>& texts) {
  for (const std::string& text : texts) {
    HELIUM_ASSIGN(auto setting, parse_setting(text));
    endpoint.settings.insert_or_assign(std::move(setting.first), std::move(setting.second));
  }
  return {};
}

// An empty text changes nothing, and "auto" is stored as 0.
Status set_disk_size(std::string_view option, const std::string& text, uint64_t& stored_bytes) {
  constexpr uint64_t kLeast = 4 << 20;
  if (text.empty()) return {};
  const Result<uint64_t> bytes = text == "auto" ? 0 : parse_size(text);
  if (text != "auto" && (!bytes || *bytes < kLeast || *bytes > INT64_MAX))
    return fail(ErrorCode::kInvalid,
                fmt::format("invalid value '{}' for {}", text, option),
                "Specify a size of 4MB or more, such as 1GB, or 'auto'.");
  stored_bytes = *bytes;
  return {};
}

// Adds backpressure limits to the endpoint. The agent validates their names and values later, in try_endpoint().
Status add_lag_limits(Endpoint& endpoint, const std::vector<std::string>& texts) {
  if (!texts.empty() && !endpoint.writes()) return fail(ErrorCode::kInvalid,
                        "--backpressure does not apply to a read-only endpoint",
                        "Omit --backpressure.");
  for (const std::string& text : texts) {
    const size_t equals = text.find('=');
    if (equals == text.npos)
      return fail(ErrorCode::kInvalid,
                  fmt::format("invalid value '{}' for --backpressure", text),
                  "Specify the lag and its limits, for example received=64MB:512MB.");
    endpoint.backpressure[text.substr(0, equals)] = text.substr(equals + 1);
  }
  return {};
}

Status choose_mode(Cluster& cluster, const EndpointCreateOptions& options, const TimelineConfig& branch, Endpoint& endpoint) {
  if (options.hot_standby) endpoint.mode = EndpointMode::kStandby;
  if (options.moment.lsn.empty() && options.moment.time.empty()) return {};
  HELIUM_ASSIGN(const LeasedPoint point, lease_moment(cluster.config, endpoint.tenant, branch, options.moment));
  endpoint.mode = EndpointMode::kStatic;
  endpoint.lsn = point.renewal_lsn;
  return {};
}

// Returns the LSN to list for the endpoint, or null if it is unknown.
json listed_lsn(const Cluster& cluster, const Endpoint& endpoint, ComputeState state) {
  if (endpoint.mode == EndpointMode::kStatic) return to_string(endpoint.lsn);
  if (endpoint.mode == EndpointMode::kStandby && state == ComputeState::kRunning) {
    json status = json::parse(ask_compute(cluster, endpoint).value_or(""), nullptr, false);
    return status.is_object() ? status["lsn"] : json();
  }
  const Result<PageserverTimeline> timeline = pageserver_timeline(cluster.config, {endpoint.tenant, endpoint.timeline});
  return timeline ? json(to_string(timeline->last_record_lsn)) : json();
}

}  // namespace

Status create_endpoint(Cluster& cluster, const EndpointCreateOptions& options) {
  HELIUM_TRY(check_name("endpoint", options.name));
  HELIUM_ASSIGN(const ClusterLock lock, cluster.take_lock());
  HELIUM_TRY(cluster.load());
  const fs::path folder = cluster.endpoints_folder() / options.name;
  if (fs::exists(folder / "endpoint.json")) {
    return fail(ErrorCode::kExists,
                fmt::format("endpoint '{}' already exists", options.name),
                fmt::format("Start it with 'helium endpoint start {0}', change it with 'helium endpoint set {0}', or "
                            "remove it with 'helium endpoint stop {0} --destroy'.", options.name));
  }
  HELIUM_ASSIGN(const TenantConfig* tenant, find_tenant(cluster.config, options.tenant_id));
  HELIUM_ASSIGN(const TimelineConfig* timeline, find_branch(*tenant, options.branch_name));
  if (options.pg_version && *options.pg_version != timeline->pg_version) {
    return fail(ErrorCode::kInvalid,
                fmt::format("branch '{}' uses PostgreSQL {}, not {}", options.branch_name, timeline->pg_version, *options.pg_version),
                "Omit --pg-version.");
  }
  Endpoint endpoint;
  endpoint.name = options.name;
  endpoint.tenant = tenant->id;
  endpoint.put_on(*timeline);
  HELIUM_TRY(check_may_start(cluster, endpoint));
  HELIUM_TRY(choose_mode(cluster, options, *timeline, endpoint));
  HELIUM_TRY(add_settings(endpoint, options.settings));
  HELIUM_TRY(add_lag_limits(endpoint, options.backpressure));
  HELIUM_TRY(set_disk_size("--cache-size", options.cache_size, endpoint.cache_bytes));
  HELIUM_TRY(set_disk_size("--temp-limit", options.temp_limit, endpoint.temp_limit_bytes));
  endpoint.ports_are_chosen = options.pg_port || options.http_port;
  if (options.pg_port && options.http_port) {
    endpoint.pg_port = *options.pg_port;
    endpoint.http_port = *options.http_port;
  } else {
    HELIUM_ASSIGN(const auto ports, choose_endpoint_ports(cluster));
    endpoint.pg_port = options.pg_port.value_or(ports.first);
    endpoint.http_port = options.http_port.value_or(ports.second);
  }
  HELIUM_TRY(check_ports_unused(cluster, endpoint));
  HELIUM_TRY(check_chosen_port(cluster, options.pg_port));
  HELIUM_TRY(check_chosen_port(cluster, options.http_port));
  if (!endpoint.settings.empty() || !options.backpressure.empty()) HELIUM_TRY(try_endpoint(cluster, endpoint));
  if (endpoint.name != endpoint.branch_name && tenant->find_branch(endpoint.name) != nullptr)
    tell("endpoint '{0}' is on branch '{1}', not on '{0}'. Use --branch-name to choose the branch.", endpoint.name, endpoint.branch_name);
  return store_endpoint(cluster, endpoint);
}

Status set_endpoint(const EndpointSetOptions& options) {
  HELIUM_ASSIGN(Cluster cluster, Cluster::open());
  HELIUM_ASSIGN(const ClusterLock lock, cluster.take_lock());
  HELIUM_TRY(cluster.load());
  HELIUM_ASSIGN(const Endpoint before, load_endpoint(cluster, options.name));
  Endpoint endpoint = before;
  if (options.settings.empty() && options.unset.empty() && options.backpressure.empty() && options.cache_size.empty() &&
      options.temp_limit.empty() && !options.pg_port && !options.http_port) {
    return fail(ErrorCode::kInvalid,
                "nothing to change",
                "Pass -c name=value, --unset name, --cache-size, --temp-limit, --backpressure, --pg-port or "
                "--http-port.");
  }
  for (const std::string& name : options.unset) {
    if (endpoint.settings.erase(name) == 0) {
      std::vector<std::string> names;
      for (const auto& [each, value] : endpoint.settings) names.push_back(each);
      return fail(ErrorCode::kNotFound, fmt::format("endpoint '{}' has no setting '{}' (its settings: {})", endpoint.name, name, join_names(names)));
    }
  }
  HELIUM_TRY(add_settings(endpoint, options.settings));
  HELIUM_TRY(add_lag_limits(endpoint, options.backpressure));
  HELIUM_TRY(set_disk_size("--cache-size", options.cache_size, endpoint.cache_bytes));
  HELIUM_TRY(set_disk_size("--temp-limit", options.temp_limit, endpoint.temp_limit_bytes));
  endpoint.pg_port = options.pg_port.value_or(endpoint.pg_port);
  endpoint.http_port = options.http_port.value_or(endpoint.http_port);
  endpoint.ports_are_chosen |= options.pg_port || options.http_port;
  HELIUM_TRY(check_ports_unused(cluster, endpoint));
  if (endpoint.pg_port != before.pg_port) HELIUM_TRY(check_chosen_port(cluster, endpoint.pg_port));
  if (endpoint.http_port != before.http_port) {
    // Stop and status requests reach a running agent through this port, so it cannot change now.
    if (find_compute(cluster, before)) {
      return fail(ErrorCode::kInvalid,
                  fmt::format("cannot change the HTTP port of endpoint '{}' while it is running", endpoint.name),
                  fmt::format("Run 'helium endpoint stop {}' first.", endpoint.name));
    }
    HELIUM_TRY(check_chosen_port(cluster, endpoint.http_port));
  }
  if (!endpoint.settings.empty() || !options.backpressure.empty()) HELIUM_TRY(try_endpoint(cluster, endpoint));
  HELIUM_TRY(store_endpoint(cluster, endpoint));
  return check_running_settings(cluster, before);
}

Status start_endpoint(const std::string& name, bool take_over, StartWarmth warmth) {
  HELIUM_ASSIGN(Cluster cluster, Cluster::open());
  HELIUM_ASSIGN(const Endpoint endpoint, load_endpoint(cluster, name));
  if (take_over && !endpoint.writes()) {
    return fail(ErrorCode::kInvalid,
                fmt::format("endpoint '{}' is read-only and cannot take over its branch", name),
                fmt::format("Create a read-write endpoint with 'helium endpoint create NAME --branch-name {}', and "
                            "start it with --take-over.", endpoint.branch_name));
  }
  return start_one_endpoint(cluster, name, take_over ? WhenServed::kTakeOver : WhenServed::kRefuse, warmth);
}

Status start_all_endpoints() {
  HELIUM_ASSIGN(Cluster cluster, Cluster::open());
  std::map<TimelineId, std::string> chosen;  // One primary for each branch: the one that ran last, or else the first.
  std::vector<std::string> names;
  for (const Endpoint& endpoint : load_endpoints(cluster)) {
    if (!endpoint.writes()) {
      names.push_back(endpoint.name);
      continue;
    }
    const auto [place, is_new] = chosen.emplace(endpoint.timeline, endpoint.name);
    if (is_new) continue;
    if (endpoint.wanted) {
      place->second = endpoint.name;
    }
  }
  if (chosen.empty() && names.empty())
    return fail(ErrorCode::kNotFound,
                "there are no endpoints",
                "Create one with 'helium endpoint create NAME'.");
  for (const Endpoint& endpoint : load_endpoints(cluster)) {
    if (!endpoint.writes()) continue;
    const std::string& other = chosen.at(endpoint.timeline);
    if (other != endpoint.name) say("endpoint {} is not started, because {} serves branch '{}'", endpoint.name, other, endpoint.branch_name);
  }
  for (const auto& [timeline, name] : chosen) names.push_back(name);
  std::ranges::sort(names);
  return start_endpoints(cluster, names);
}

Status stop_endpoint(const std::string& name, StopMode mode, bool destroy) {
  HELIUM_ASSIGN(Cluster cluster, Cluster::open());
  // Save the roles now, because a restore of the stopped branch needs passwords that were changed in SQL.
  if (const Result<Endpoint> endpoint = find_endpoint(cluster, name); endpoint && (mode == StopMode::kFast || destroy))
    (void)remember_catalog(cluster, *endpoint);
  const Status stopped = end_compute(cluster, name, mode);
  if (!stopped && stopped.error().code != kUncleanStop) return stopped;
  HELIUM_ASSIGN(const ClusterLock lock, cluster.take_lock());
  HELIUM_TRY(cluster.load());
  // An unclean stop does not matter here, because this removes the unlogged tables anyway.
  if (destroy) return destroy_endpoint(cluster, name);
  HELIUM_TRY(no_longer_want(cluster, name));
  return stopped;
}

Status restart_endpoint(const std::string& name, StopMode mode, StartWarmth warmth) {
  HELIUM_ASSIGN(const Cluster cluster, Cluster::open());
  // The endpoint keeps its autostart flag, so 'helium start' retries if this start fails.
  const Status stopped = end_compute(cluster, name, mode);
  if (!stopped && stopped.error().code != kUncleanStop) return stopped;
  const Status started = start_endpoint(name, false, warmth);
  if (!started && !stopped) say("warning: {}", stopped.error().full_text());
  return started ? stopped : started;
}

Status list_endpoints(const std::string& tenant_id, bool as_json) {
  HELIUM_ASSIGN(Cluster cluster, Cluster::open());
  std::optional<TenantId> only;
  if (!tenant_id.empty()) {
    HELIUM_ASSIGN(const TenantConfig* tenant, find_tenant(cluster.config, tenant_id));
    only = tenant->id;
  }
  json list = json::array();
  std::vector<std::vector<std::string>> rows;
  for (const Endpoint& endpoint : load_endpoints(cluster)) {
    if (only && endpoint.tenant != *only) continue;
    const ComputeState found = compute_state(cluster, endpoint);
    const json lsn = listed_lsn(cluster, endpoint, found);
    const std::string address = to_string(HostPort{cluster.config.host, endpoint.pg_port});
    const std::string state = describe_state(cluster, endpoint, found);
    rows.push_back({endpoint.name, address, to_string(endpoint.timeline), endpoint.branch_name, lsn.is_string() ? lsn.get<std::string>() : "-",
                    endpoint.writes() ? state : fmt::format("{} ({})", state, mode_name(endpoint.mode))});
    list.push_back({{"name", endpoint.name},
                    {"address", address},
                    {"http_port", endpoint.http_port},
                    {"connection_string", fmt::format("postgresql://cloud_admin@{}/postgres", address)},
                    {"tenant_id", to_string(endpoint.tenant)},
                    {"timeline_id", to_string(endpoint.timeline)},
                    {"branch_name", endpoint.branch_name},
                    {"pg_version", endpoint.pg_version},
                    {"mode", mode_name(endpoint.mode)},
                    {"lsn", lsn},
                    {"settings", endpoint.settings},
                    {"status", state}});
  }
  if (as_json) {
    say("{}", list.dump(2));
  } else {
    fmt::print("{}", format_table({"ENDPOINT", "ADDRESS", "TIMELINE", "BRANCH NAME", "LSN", "STATUS"}, rows));
  }
  return {};
}

}  // namespace helium::cli
