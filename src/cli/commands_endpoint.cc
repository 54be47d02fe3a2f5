// endpoint create, start, stop, list.

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <nlohmann/json.hpp>

#include "base/quantity.h"
#include "cli/commands.h"
#include "cli/endpoints.h"
#include "cli/names.h"
#include "cli/output.h"
#include "cli/ports.h"
#include "cli/storage_api.h"
#include "cli/text.h"
#include "cli/timelines.h"

namespace helium::cli {
namespace {

namespace fs = std::filesystem;
using nlohmann::json;

constexpr Timeout kEndpointFastStopTimeout = std::chrono::seconds(60);
constexpr Timeout kEndpointImmediateStopTimeout = std::chrono::seconds(10);
constexpr Timeout kFencedEndTimeout = std::chrono::seconds(10);

// The timeline exists everywhere. Call under the lock.
Status prepare_timeline(Cluster& cluster, const Endpoint& endpoint) {
  if (endpoint.writes()) HELIUM_TRY(check_safekeeper_majority(cluster.config));
  HELIUM_TRY(finish_creation(cluster, endpoint.tenant, endpoint.timeline));
  TenantConfig* tenant = cluster.config.find_tenant(endpoint.tenant);
  TimelineConfig* timeline = tenant == nullptr ? nullptr : tenant->find_timeline(endpoint.timeline);
  if (timeline == nullptr) {
    return fail(ErrorCode::kNotFound, fmt::format("endpoint '{}' belongs to timeline {}, which this cluster does not have: create "
                                                  "it anew after 'helium endpoint stop {} --destroy'",
                                                  endpoint.name, to_string(endpoint.timeline), endpoint.name));
  }
  return endpoint.mode == EndpointMode::kStatic ? Status() : create_at_safekeepers(cluster, tenant->id, *timeline);
}

// It is the one that 'helium start' starts: a branch has one writer.
Status want(const Cluster& cluster, Endpoint& endpoint, const ClusterIdentity& storage) {
  for (Endpoint& other : load_endpoints(cluster)) {
    if (!other.is_rival_of(endpoint) || !other.wanted) continue;
    other.wanted = false;
    HELIUM_TRY(store_endpoint(cluster, other, storage));
  }
  endpoint.wanted = true;
  return store_endpoint(cluster, endpoint, storage);
}

// 'helium start' leaves it alone from now on. The file is changed as it is: its timeline may be gone.
Status no_longer_want(const Cluster& cluster, const std::string& name) {
  Result<Endpoint> endpoint = load_endpoint(cluster, name);
  if (!endpoint || !endpoint->wanted) return {};
  endpoint->wanted = false;
  if (Status stored = store_endpoint(cluster, *endpoint); !stored) say("{}", stored.error().message);
  return {};
}

std::string connection_string(const Cluster& cluster, const Endpoint& endpoint) {
  return fmt::format("postgresql://cloud_admin@{}:{}/postgres", cluster.config.host, endpoint.pg_port);
}

// One endpoint serves a branch. Who has it now must be ended knowingly; who cannot be reached stops nobody.
Status check_holders(const Endpoint& endpoint, const std::vector<Holder>& holders, bool take_over) {
  for (const Holder& holder : holders) {
    const std::string& other = holder.endpoint.name;
    if (!holder.serves()) {
      say("Endpoint '{}' has branch '{}' and is {}: '{}' takes it over", other, endpoint.branch_name, to_string(holder.state),
          endpoint.name);
    } else if (!take_over) {
      return fail(ErrorCode::kExists,
                  fmt::format("endpoint '{}' serves branch '{}' (it is {}): stop it with 'helium endpoint stop {}', or end it with "
                              "'helium endpoint start {} --take-over'",
                              other, endpoint.branch_name, to_string(holder.state), other, endpoint.name));
    }
  }
  return {};
}

// One that has not been elected yet would take the branch back when it is. All others end by our election, and not before.
Status stop_starting(const Cluster& cluster, const Endpoint& endpoint, const std::vector<Holder>& holders) {
  std::vector<Endpoint> starting;
  for (const Holder& holder : holders) {
    if (holder.state == ComputeState::kStarting) starting.push_back(holder.endpoint);
  }
  if (starting.empty()) return {};
  HELIUM_TRY(try_endpoint(cluster, endpoint));  // one that cannot start ends nobody
  return stop_computes(cluster, starting, StopMode::kImmediate, kEndpointImmediateStopTimeout);
}

// It has won an election: who served the branch ends by that.
void tell_of_the_ended(const Cluster& cluster, const Endpoint& endpoint, const std::vector<Holder>& holders) {
  for (const Holder& holder : holders) {
    if (holder.state == ComputeState::kStarting) continue;  // it was stopped
    note_taker(cluster, holder.endpoint, endpoint.name);
    if (!holder.serves()) continue;
    if (wait_until_stopped(cluster.endpoint_files(holder.endpoint.name).pid_file, kFencedEndTimeout)) {
      say("Endpoint '{}' was ended: '{}' took branch '{}' over", holder.endpoint.name, endpoint.name, endpoint.branch_name);
    } else {
      say("Endpoint '{}' cannot write to branch '{}' any more: '{}' took it over", holder.endpoint.name, endpoint.branch_name,
          endpoint.name);
    }
  }
}

// Its start came to nothing: whom it ended is still wanted, unless storage was stopped or somebody has the branch by now.
void start_the_ended(Cluster& cluster, const Endpoint& endpoint) {
  const Result<Fd> lock = cluster.take_lock();
  if (!lock || !cluster.load() || find_compute(cluster, endpoint)) return;
  const Result<ClusterIdentity> storage = check_pageserver(cluster.config, endpoint.tenant);
  if (!storage) return;
  for (Endpoint& other : load_endpoints(cluster)) {
    if (!other.is_rival_of(endpoint) || !other.wanted || find_compute(cluster, other)) continue;
    if (std::ranges::any_of(other_holders(cluster, other), &Holder::serves)) continue;
    const Status stored = store_endpoint(cluster, other, *storage);  // safekeepers may have been replaced since it started
    const Result<LaunchedCompute> launched = stored ? launch_compute(cluster, other, false) : fail(stored.error());
    say("{}", launched ? fmt::format("Endpoint '{}' is started again", other.name) : launched.error().message);
  }
}

// It has the branch, unless it was stopped meanwhile; it may have been changed, too.
Status want_if_it_runs(Cluster& cluster, const std::string& name, const ClusterIdentity& storage) {
  HELIUM_ASSIGN(const Fd lock, cluster.take_lock());
  HELIUM_TRY(cluster.load());
  Result<Endpoint> endpoint = load_endpoint(cluster, name);
  if (!endpoint || !find_compute(cluster, *endpoint)) return {};
  return want(cluster, *endpoint, storage);
}

std::vector<std::string> agent_flags(StartWarmth warmth) {
  std::vector<std::string> flags;
  if (warmth.cold) flags.push_back("--cold");
  if (warmth.prewarm) flags.push_back("--prewarm");
  return flags;
}

enum class WhenServed { kRefuse, kTakeOver, kLeaveAlone };

// `begun` is set before others may end for its sake.
Status bring_up(Cluster& cluster, const std::string& name, WhenServed when_served, StartWarmth warmth,
                std::optional<Endpoint>& begun) {
  constexpr int kPortAttempts = 3;
  bool takes_over = false;
  for (int attempt = 1;; ++attempt) {
    Endpoint endpoint;
    LaunchedCompute compute;
    std::vector<Holder> holders;
    ClusterIdentity storage;
    {
      HELIUM_ASSIGN(const Fd lock, cluster.take_lock());
      HELIUM_TRY(cluster.load());
      HELIUM_ASSIGN(endpoint, load_endpoint(cluster, name));
      if (const std::optional<pid_t> pid = find_compute(cluster, endpoint)) {
        say("endpoint {} is already running, pid: {}", name, *pid);
        compute.pid = *pid;
        std::error_code error;
        compute.log_from = fs::file_size(cluster.endpoint_files(name).log_file, error);
      } else {
        HELIUM_ASSIGN(storage, check_pageserver(cluster.config, endpoint.tenant));
        holders = other_holders(cluster, endpoint);
        const auto serving = std::ranges::find_if(holders, &Holder::serves);
        if (serving != holders.end() && when_served == WhenServed::kLeaveAlone) {
          say("endpoint {} is left alone: {} serves branch '{}'", name, serving->endpoint.name, endpoint.branch_name);
          return {};
        }
        HELIUM_TRY(check_holders(endpoint, holders, when_served == WhenServed::kTakeOver));
        if (attempt == 1) say("Starting new endpoint {} (PostgreSQL v{}) on timeline {} ...", name, endpoint.pg_version, to_string(endpoint.timeline));
        HELIUM_TRY(prepare_timeline(cluster, endpoint));
        HELIUM_TRY(take_ports(cluster, endpoint));
        make_room_to_launch(cluster, endpoint);
        takes_over |= !holders.empty();
        // Until it has the branch, another one is wanted.
        HELIUM_TRY(takes_over ? store_endpoint(cluster, endpoint, storage) : want(cluster, endpoint, storage));
        begun = endpoint;
        HELIUM_TRY(stop_starting(cluster, endpoint, holders));
        const bool somebody_is_left =
            std::ranges::any_of(holders, [](const Holder& holder) { return holder.state != ComputeState::kStarting; });
        HELIUM_ASSIGN(compute, launch_compute(cluster, endpoint, somebody_is_left, agent_flags(warmth)));
      }
    }
    const Status ready = wait_for_compute(cluster, endpoint, compute);
    if (!ready) {
      compute.leash.reset();  // it ends, unless it was elected
      wait_until_stopped(cluster.endpoint_files(name).pid_file, kFencedEndTimeout);
    }
    if (ready || has_taken_over(cluster, endpoint)) tell_of_the_ended(cluster, endpoint, holders);
    if (ready) {
      if (!endpoint.wanted) HELIUM_TRY(want_if_it_runs(cluster, name, storage));
      say("Starting postgres at '{}'", connection_string(cluster, endpoint));
      for (const std::string& notice : compute_notices(cluster, endpoint)) say("warning: {}", notice);
      if (endpoint.writes()) tell_standbys_of(cluster, endpoint);
      return {};
    }
    // An outgoing connection may have taken its port between our look and its start.
    const bool port_was_taken = !find_compute(cluster, endpoint) && !is_port_free({cluster.config.host, endpoint.pg_port});
    if (!port_was_taken || attempt == kPortAttempts) return ready;
  }
}

// Starts it, if it does not run, and waits until it takes connections. `when_served`: by another endpoint of its branch.
Status start_one_endpoint(Cluster& cluster, const std::string& name, WhenServed when_served, StartWarmth warmth = {}) {
  std::optional<Endpoint> begun;
  Status started = bring_up(cluster, name, when_served, warmth, begun);
  if (!started && begun) start_the_ended(cluster, *begun);
  return started;
}

Status check_running_settings(const Cluster& cluster, const Endpoint& endpoint) {
  if (!find_compute(cluster, endpoint)) return {};
  say("endpoint {} runs with what it had: 'helium endpoint restart {}' puts the change into force", endpoint.name, endpoint.name);
  return {};
}

// A port that the user chose is refused where a start would be.
Status check_chosen_port(const Cluster& cluster, std::optional<uint16_t> port) {
  if (!port || is_port_free({cluster.config.host, *port})) return {};
  return fail(ErrorCode::kExists, fmt::format("port {} is taken by {}: choose another", *port, describe(find_port_user(*port))));
}

Status add_settings(Endpoint& endpoint, const std::vector<std::string>& texts) {
  for (const std::string& text : texts) {
    HELIUM_ASSIGN(auto setting, parse_setting(text));
    endpoint.settings.insert_or_assign(std::move(setting.first), std::move(setting.second));
  }
  return {};
}

Status set_cache_size(Endpoint& endpoint, const std::string& text) {
  constexpr uint64_t kLeast = 4 << 20;
  if (text.empty()) return {};
  const Result<uint64_t> bytes = text == "auto" ? 0 : parse_size(text);
  if (text != "auto" && (!bytes || *bytes < kLeast || *bytes > INT64_MAX))
    return fail(ErrorCode::kInvalid, fmt::format("--cache-size {}: give a size of 4MB or more, like 1GB, or 'auto'", text));
  endpoint.cache_bytes = *bytes;
  return {};
}

// Names and values are the agent's to judge: try_endpoint().
Status add_lag_limits(Endpoint& endpoint, const std::vector<std::string>& texts) {
  if (!texts.empty() && !endpoint.writes()) return fail(ErrorCode::kInvalid, "a read-only endpoint has no writers to slow: leave --backpressure out");
  for (const std::string& text : texts) {
    const size_t equals = text.find('=');
    if (equals == text.npos)
      return fail(ErrorCode::kInvalid, fmt::format("--backpressure {}: name the lag and its limits, like received=64MB:512MB", text));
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

// What it shows; null if that is not known.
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

Status create_endpoint(const EndpointCreateOptions& options) {
  HELIUM_TRY(check_name("endpoint", options.name));
  HELIUM_ASSIGN(Cluster cluster, Cluster::open());
  HELIUM_ASSIGN(const Fd lock, cluster.take_lock());
  HELIUM_TRY(cluster.load());
  const fs::path folder = cluster.endpoints_folder() / options.name;
  if (fs::exists(folder / "endpoint.json")) {
    return fail(ErrorCode::kExists, fmt::format("endpoint '{0}' exists already: start it with 'helium endpoint start {0}', change it "
                                                "with 'helium endpoint set {0}', or remove it with 'helium endpoint stop {0} --destroy'",
                                                options.name));
  }
  HELIUM_ASSIGN(const TenantConfig* tenant, find_tenant(cluster.config, options.tenant_id));
  HELIUM_ASSIGN(const TimelineConfig* timeline, find_branch(*tenant, options.branch_name));
  if (options.pg_version && *options.pg_version != timeline->pg_version) {
    return fail(ErrorCode::kInvalid, fmt::format("branch '{}' is of PostgreSQL {}, not {}: leave --pg-version out", options.branch_name,
                                                 timeline->pg_version, *options.pg_version));
  }
  Endpoint endpoint;
  endpoint.name = options.name;
  endpoint.tenant = tenant->id;
  endpoint.timeline = timeline->id;
  endpoint.branch_name = timeline->branch_name;
  endpoint.pg_version = timeline->pg_version;
  HELIUM_TRY(choose_mode(cluster, options, *timeline, endpoint));
  HELIUM_TRY(add_settings(endpoint, options.settings));
  HELIUM_TRY(add_lag_limits(endpoint, options.backpressure));
  HELIUM_TRY(set_cache_size(endpoint, options.cache_size));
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
    tell("endpoint '{0}' is on branch '{1}', not on '{0}': --branch-name chooses the branch", endpoint.name, endpoint.branch_name);
  return store_endpoint(cluster, endpoint);
}

Status set_endpoint(const EndpointSetOptions& options) {
  HELIUM_ASSIGN(Cluster cluster, Cluster::open());
  HELIUM_ASSIGN(const Fd lock, cluster.take_lock());
  HELIUM_TRY(cluster.load());
  HELIUM_ASSIGN(const Endpoint before, load_endpoint(cluster, options.name));
  Endpoint endpoint = before;
  if (options.settings.empty() && options.unset.empty() && options.backpressure.empty() && options.cache_size.empty() &&
      !options.pg_port && !options.http_port) {
    return fail(ErrorCode::kInvalid,
                "nothing to change: pass -c name=value, --unset name, --cache-size, --backpressure, --pg-port or --http-port");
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
  HELIUM_TRY(set_cache_size(endpoint, options.cache_size));
  endpoint.pg_port = options.pg_port.value_or(endpoint.pg_port);
  endpoint.http_port = options.http_port.value_or(endpoint.http_port);
  endpoint.ports_are_chosen |= options.pg_port || options.http_port;
  HELIUM_TRY(check_ports_unused(cluster, endpoint));
  if (endpoint.pg_port != before.pg_port) HELIUM_TRY(check_chosen_port(cluster, endpoint.pg_port));
  if (endpoint.http_port != before.http_port) {
    // It is by this port that a running one is asked to stop and how it is.
    if (find_compute(cluster, before)) {
      return fail(ErrorCode::kInvalid, fmt::format("endpoint '{0}' runs, and its HTTP port cannot change under it: stop it first with "
                                                   "'helium endpoint stop {0}'", endpoint.name));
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
    return fail(ErrorCode::kInvalid, fmt::format("endpoint '{}' is read-only, and is not promoted: make a primary with 'helium endpoint "
                                                 "create NAME --branch-name {}', and start that with --take-over",
                                                 name, endpoint.branch_name));
  }
  return start_one_endpoint(cluster, name, take_over ? WhenServed::kTakeOver : WhenServed::kRefuse, warmth);
}

Status start_all_endpoints() {
  HELIUM_ASSIGN(Cluster cluster, Cluster::open());
  std::map<TimelineId, std::string> chosen;  // one primary per branch: the one that ran, else the first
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
    return fail(ErrorCode::kNotFound, "there is no endpoint yet: create one with 'helium endpoint create NAME'");
  for (const Endpoint& endpoint : load_endpoints(cluster)) {
    if (!endpoint.writes()) continue;
    const std::string& other = chosen.at(endpoint.timeline);
    if (other != endpoint.name) say("endpoint {} is left alone: {} serves branch '{}'", endpoint.name, other, endpoint.branch_name);
  }
  for (const auto& [timeline, name] : chosen) names.push_back(name);
  std::ranges::sort(names);
  return start_endpoints(cluster, names);
}

Status start_endpoints(Cluster& cluster, const std::vector<std::string>& names) {
  // Primaries first: a standby would have to start anew for one whose settings were raised.
  std::vector<std::string> in_turn = names;
  std::ranges::stable_partition(in_turn, [&](const std::string& name) { return load_endpoint(cluster, name).value_or(Endpoint()).writes(); });
  Status first;
  for (const std::string& name : in_turn) keep_first(first, start_one_endpoint(cluster, name, WhenServed::kLeaveAlone));
  return first;
}

namespace {

Status end_compute(const Cluster& cluster, const std::string& name, StopMode mode) {
  HELIUM_ASSIGN(const Endpoint endpoint, load_endpoint(cluster, name));
  if (find_compute(cluster, endpoint)) {
    return stop_computes(cluster, {endpoint}, mode, mode == StopMode::kFast ? kEndpointFastStopTimeout : kEndpointImmediateStopTimeout);
  }
  wait_until_stopped(cluster.endpoint_files(name).pid_file, Timeout(0));  // takes a stale pid file away
  say("endpoint {} is not running", name);
  return {};
}

}  // namespace

Status destroy_endpoint(const Cluster& cluster, const std::string& name) {
  std::error_code error;
  fs::remove_all(cluster.endpoint_files(name).folder, error);
  if (error) return fail(ErrorCode::kIo, fmt::format("remove '{}': {}", cluster.endpoint_files(name).folder.string(), error.message()));
  say("endpoint {} destroyed", name);
  return {};
}

Status stop_endpoint(const std::string& name, StopMode mode, bool destroy) {
  HELIUM_ASSIGN(const Cluster cluster, Cluster::open());
  HELIUM_TRY(end_compute(cluster, name, mode));
  HELIUM_ASSIGN(const Fd lock, cluster.take_lock());
  return destroy ? destroy_endpoint(cluster, name) : no_longer_want(cluster, name);
}

Status restart_endpoint(const std::string& name, StopMode mode, StartWarmth warmth) {
  HELIUM_ASSIGN(const Cluster cluster, Cluster::open());
  HELIUM_TRY(end_compute(cluster, name, mode));  // it stays wanted: should it not start now, 'helium start' tries again
  return start_endpoint(name, false, warmth);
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
