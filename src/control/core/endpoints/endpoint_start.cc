#include "control/core/endpoints/endpoint_start.h"

#include <algorithm>
#include <tuple>

#include "common/base/output.h"
#include "common/process/ports.h"
#include "control/clients/history_check.h"
#include "control/clients/placement/choice.h"
#include "control/clients/storage_api.h"
#include "control/clients/timelines.h"
#include "control/core/catalog/catalog.h"
#include "control/core/computes/assignments.h"
#include "control/core/computes/compute_launch.h"
#include "control/core/computes/compute_stop.h"
#include "control/core/computes/frozen_endpoints.h"
#include "control/core/computes/node_calls.h"
#include "control/core/computes/node_choice.h"
#include "control/core/endpoints/endpoint_keys.h"
#include "control/core/endpoints/ports.h"
#include "control/core/endpoints/registration.h"
#include "control/core/endpoints/routes.h"
#include "control/core/operations/operation.h"
#include "control/core/units/size_rules.h"
#include "control/core/usage.h"
#include "control/store/branch_records.h"
#include "control/store/endpoint_records.h"
#include "control/store/history_timelines.h"
#include "node/endpoints/agents.h"
#include "node/endpoints/isolation.h"
#include "node/endpoints/launcher.h"
#include "node/endpoints/old_primaries.h"
#include "node/endpoints/saved_assignments.h"
#include "control/core/computes/replaced_primaries.h"
#include "control/core/endpoints/system_settings.h"
#include "common/state/source_endpoints.h"

namespace helium::control {
namespace {

namespace fs = std::filesystem;

constexpr Timeout kEndpointFastStopTimeout = std::chrono::seconds(60);

constexpr Timeout kFencedExitTimeout = std::chrono::seconds(10);

std::string launch_lock_name(const Endpoint& endpoint) { return "the launch of endpoint " + endpoint.name; }

// Ensures that the endpoint's timeline exists at the safekeepers, unless the endpoint is static.
Status prepare_timeline(state::Cluster& cluster, const Endpoint& endpoint) {
  const TenantTimelineId id{endpoint.tenant, endpoint.timeline};
  if (endpoint.is_primary()) HELIUM_TRY(clients::check_member_majority(cluster, id));
  const state::TimelineConfig* timeline = cluster.config.find_timeline(id);
  if (timeline == nullptr) {
    return fail(ErrorCode::kNotFound,
                fmt::format("endpoint '{}' belongs to timeline {}, which does not exist in this cluster", endpoint.name,
                            to_string(endpoint.timeline)),
                fmt::format("Run 'helium endpoint stop {} --destroy', then create the endpoint again.", endpoint.name));
  }
  if (timeline->creation && endpoint.is_follower()) return {};  // It finds out where the timeline begins.
  if (timeline->creation)
    return fail(kObjectLocked, fmt::format("branch '{}' is still being created", endpoint.branch_name),
                "Try again when its creation has finished.");
  if (!endpoint.may_write_wal() && !endpoint.is_point_in_time) {
    HELIUM_ASSIGN(const Catalog catalog, load_catalog(cluster, endpoint.timeline));
    if (catalog.adoption.is_needed_at((endpoint.mode == EndpointMode::kStatic ? endpoint.lsn : Lsn::max()).bytes()))
      return fail(
          kNotAllowed,
          fmt::format(
              "a read-only endpoint cannot serve this state of branch '{}', because it still has the roles and passwords of the source",
              endpoint.branch_name),
          "Use 'helium branch psql' with --at or --lsn, or a branch whose read-write endpoint has run.");
  }
  return endpoint.mode == EndpointMode::kStatic ? Status() : clients::create_at_safekeepers(cluster, id);
}

// Refuses to start an endpoint on state that was restored from an older copy (docs/concepts/restored-state.md).
Status check_state_is_current(const state::Cluster& cluster, const Endpoint& endpoint,
                              std::optional<uint64_t>& latest_term) {
  if (endpoint.mode == EndpointMode::kStatic) return {};
  const fs::path file = cluster.endpoint_files(endpoint.name).dir / "endpoint.json";
  const TimelineId last_timeline =
      state::decode_endpoint(node::read_registration(cluster, file).value_or("")).value_or(endpoint).timeline;
  const state::TimelineConfig& timeline = *cluster.config.find_timeline({endpoint.tenant, endpoint.timeline});
  if (timeline.creation) return {};
  for (const TimelineId& newer :
       {state::recorded_timeline(cluster.dir(), timeline.branch).value_or(timeline.id), last_timeline}) {
    const std::string problem = clients::describe_unregistered_timeline(cluster.config, {endpoint.tenant, newer});
    if (problem.empty()) continue;
    return fail(
        kHistoryConflict,
        fmt::format("endpoint '{}' would serve outdated data, because a restore or reset moved branch '{}' to a "
                    "newer timeline: {}",
                    endpoint.name, endpoint.branch_name, problem),
        fmt::format(
            "When the newer timeline is registered as branch NAME, run 'helium timeline restore {} --from NAME' "
            "to give the branch its newest data.",
            endpoint.branch_name));
  }
  Status checked = clients::check_one_history(cluster.config, endpoint.tenant, timeline, &latest_term);
  // Only a history conflict (kExists) prevents the start. After any other error, such as unreachable storage, the agent
  // starts anyway, and either waits for storage or reports the error itself.
  if (checked || checked.error().code != ErrorCode::kExists) return {};
  checked.error().code = kHistoryConflict;
  return checked;
}

// Marks the endpoint to be started by 'helium start', and unmarks the branch's other primaries.
Status set_autostart(const state::Cluster& cluster, Endpoint& endpoint, const ClusterIdentity& storage) {
  HELIUM_ASSIGN(std::vector<Endpoint> endpoints, endpoints_on(cluster, {endpoint.tenant, endpoint.timeline}));
  for (Endpoint& other : endpoints) {
    if (!other.conflicts_with(endpoint) || !other.autostart) continue;
    other.autostart = false;
    HELIUM_TRY(store_endpoint(cluster, other, storage));
  }
  // Only its own job starts a rehearsal, and only its source's reconciler starts a follower.
  endpoint.autostart = !state::is_rehearsal_id(endpoint.branch_id) && !state::serves_source(endpoint);
  return store_endpoint(cluster, endpoint, storage);
}

// Fails if another primary serves the branch, unless `take_over` is set. A failed or unreachable primary does not block
// the start.
Status check_conflicting_primaries(const Endpoint& endpoint, const std::vector<RunningPrimary>& primaries,
                                   bool take_over) {
  for (const RunningPrimary& primary : primaries) {
    const std::string& other = primary.endpoint.name;
    if (!primary.is_serving()) {
      print_line("Endpoint '{}' is the primary of branch '{}' but does not serve it (state: {}), so '{}' takes over",
                 other, endpoint.branch_name, to_string(primary.state), endpoint.name);
    } else if (!take_over) {
      return fail(kBranchInUse,
                  fmt::format("endpoint '{}' serves branch '{}' (state: {}), and a branch can have only one primary",
                              other, endpoint.branch_name, to_string(primary.state)),
                  fmt::format("Stop it with 'helium endpoint stop {}', or replace it with 'helium endpoint start {} "
                              "--take-over'.",
                              other, endpoint.name));
    }
  }
  return {};
}

// Stops those of the branch's other primaries that are still starting, because one of them could win a later election
// and take the branch from `endpoint`. Primaries that have finished starting keep running until `endpoint` wins its
// election.
Status stop_starting_primaries(const state::Cluster& cluster, const Endpoint& endpoint,
                               const std::vector<RunningPrimary>& primaries) {
  std::vector<Endpoint> starting;
  for (const RunningPrimary& primary : primaries) {
    if (primary.state == ComputeState::kStarting) starting.push_back(primary.endpoint);
  }
  if (starting.empty()) return {};
  // Check the settings first, so that no other primary is stopped for an endpoint that cannot start.
  HELIUM_TRY(check_endpoint_settings(cluster, endpoint));
  return stop_computes(cluster, starting, node::StopMode::kImmediate, kEndpointImmediateStopTimeout);
}

// Reports an error that must not interrupt a start, because the endpoint's agent has already been launched.
void warn_on_failure(std::string_view action, const Status& status) {
  if (!status) print_line("warning: could not {}: {}", action, status.error().full_text());
}

// Called after `endpoint` has won its election. Waits for the previous primaries to exit, and reports the takeover.
void report_takeover(const state::Cluster& cluster, const Endpoint& endpoint,
                     const std::vector<RunningPrimary>& primaries) {
  for (const RunningPrimary& primary : primaries) {
    if (primary.state == ComputeState::kStarting) continue;  // stop_starting_primaries() has already stopped it.
    node::record_takeover(cluster, primary.endpoint, endpoint.name);
    if (!primary.is_serving()) continue;
    if (wait_for_compute_exit(cluster, primary.endpoint, kFencedExitTimeout)) {
      print_line("Endpoint '{}' was stopped: '{}' took over branch '{}'", primary.endpoint.name, endpoint.name,
                 endpoint.branch_name);
    } else {
      print_line("Endpoint '{}' can no longer write to branch '{}': '{}' took over", primary.endpoint.name,
                 endpoint.branch_name, endpoint.name);
    }
  }
  // A previous primary may have suspended in the meantime, and saved a role list for the proxy that is now out of date.
  if (!primaries.empty()) warn_on_failure("delete the outdated role lists", drop_stale_role_caches(cluster, endpoint));
}

// After a takeover, kills the PostgreSQL processes of replaced primaries whose agent does not respond. The new
// primary's agent normally does this, but it cannot without the timeline's primary lock file.
void kill_replaced_primaries(const state::Cluster& cluster, const std::vector<RunningPrimary>& primaries,
                             const std::vector<pid_t>& agents) {
  for (size_t i = 0; i < primaries.size(); ++i) {
    // Skip an endpoint whose agent pid has changed. It was started again and may now be the branch's current primary.
    const Endpoint& replaced = primaries[i].endpoint;
    if (primaries[i].state != ComputeState::kUnresponsive || find_compute(cluster, replaced) != agents[i]) continue;
    node::kill_postgres_of(cluster, replaced);
  }
}

// Sets the autostart flag after a takeover, unless the endpoint was stopped in the meantime. Reloads the registration,
// which may have changed too.
Status set_autostart_if_running(state::Cluster& cluster, const Endpoint& started, const ClusterIdentity& storage) {
  HELIUM_ASSIGN(const state::WorkLock timeline_lock, state::lock_timeline(cluster, started.timeline));
  if (!find_compute(cluster, started)) return {};
  HELIUM_ASSIGN(const state::ClusterLock lock, cluster.take_lock());
  HELIUM_TRY(cluster.load(started.tenant));
  Result<Endpoint> endpoint = load_endpoint(cluster, started.name);
  return endpoint ? set_autostart(cluster, *endpoint, storage) : Status();
}

std::vector<std::string> agent_flags(CacheStartOptions cache_options) {
  std::vector<std::string> flags;
  if (cache_options.cold) flags.push_back("--cold");
  if (cache_options.prewarm) flags.push_back("--prewarm");
  return flags;
}

// Unlike find_compute(), it fails if the endpoint's node does not respond, and while clients must wait for a move.
Result<std::optional<pid_t>> find_compute_for_launch(const state::Cluster& cluster, const Endpoint& endpoint) {
  if (is_being_moved(cluster, endpoint.name))
    return fail(ErrorCode::kUnavailable, fmt::format("endpoint '{}' is moving to another node", endpoint.name),
                "Try again in a few seconds.");
  if (is_local(cluster.config, endpoint)) return find_compute(cluster, endpoint);
  HELIUM_ASSIGN(const pid_t pid, query_remote_pid(cluster, endpoint.name));
  return pid == 0 ? std::nullopt : std::optional(pid);
}

// Chooses the endpoint's ports and stores its registration with the current addresses of storage. Fails if the endpoint
// may no longer start. With `sets_autostart`, the endpoint becomes the one that 'helium start' starts on its branch.
// The caller must hold a LaunchLock, and must keep the returned lock until launch_compute() has returned. Reloads the
// cluster and `endpoint`.
Result<state::WorkLock> register_launch(state::Cluster& cluster, Endpoint& endpoint, const ClusterIdentity& storage,
                                        bool sets_autostart) {
  Endpoint with_free_ports = endpoint;
  HELIUM_TRY(acquire_ports(cluster, with_free_ports));
  node::free_space_for_launch(cluster, endpoint);
  HELIUM_ASSIGN(state::WorkLock launching, state::WorkLock::acquire(cluster, launch_lock_name(endpoint)));
  HELIUM_ASSIGN(const state::ClusterLock lock, cluster.take_lock());
  HELIUM_TRY(cluster.load(endpoint.tenant));
  HELIUM_ASSIGN(Endpoint current, load_endpoint(cluster, endpoint.name));
  HELIUM_TRY(check_may_start(cluster, current));
  if (current.timeline != endpoint.timeline)
    return fail(kObjectLocked, fmt::format("branch '{}' was restored during the start", current.branch_name),
                "Try again.");
  if (with_free_ports != endpoint) {
    current.pg_port = with_free_ports.pg_port;
    current.http_port = with_free_ports.http_port;
    if (!check_ports_unused(cluster, current)) {  // Another endpoint has just been given the same ports.
      HELIUM_ASSIGN(std::tie(current.pg_port, current.http_port), choose_endpoint_ports(cluster));
    }
  }
  current.node = node_of(cluster.config, current);
  endpoint = std::move(current);
  HELIUM_TRY(sets_autostart ? set_autostart(cluster, endpoint, storage) : store_endpoint(cluster, endpoint, storage));
  return launching;
}

struct LaunchRequest {
  IfBranchInUse if_in_use;
  CacheStartOptions cache_options{};
  LaunchCondition condition{};
};

struct Launch {
  Endpoint endpoint;
  node::LaunchedCompute compute;
  std::vector<RunningPrimary> primaries;  // The other primaries of the branch.
  std::vector<pid_t> primary_agents;
  ClusterIdentity storage;
  bool takes_over = false;
  bool is_attempted = false;  // If so, it may have stopped another primary, which must restart after a failure.
};

// Assigns the branch's other primaries to the endpoint's node, if they may run on another one. Only a change of its
// route ends the reads of a primary whose node does not respond.
Status end_primaries_on_other_nodes(state::Cluster& cluster, const Endpoint& endpoint) {
  const state::NodeId target = node_of(cluster.config, endpoint);
  HELIUM_ASSIGN(std::vector<Endpoint> endpoints, endpoints_on(cluster, {endpoint.tenant, endpoint.timeline}));
  for (Endpoint& other : endpoints) {
    const state::NodeId node = node_of(cluster.config, other);
    if (!other.conflicts_with(endpoint) || node == target) continue;
    HELIUM_ASSIGN(const ReplacedPrimaries replaced, load_replaced_primaries(cluster, endpoint));
    HELIUM_ASSIGN(const std::optional<Assignment> assignment, load_assignment(cluster, other.name));
    if (!assignment && !replaced.contains(node)) continue;
    HELIUM_TRY(check_endpoint_settings(cluster, endpoint));
    (void)save_observed_catalog(cluster, other);  // Its node may not respond.
    (void)import_system_settings(cluster, other);
    HELIUM_TRY(reassign(cluster, other, target, /*needs_start=*/false));
  }
  return {};
}

// Launches an endpoint that has no agent. The caller holds its LaunchLock. Returns false if the start is skipped.
Result<bool> launch_stopped(state::Cluster& cluster, const LaunchRequest& request, Launch& launch) {
  Endpoint& endpoint = launch.endpoint;
  const bool may_skip = request.if_in_use == IfBranchInUse::kSkip;
  if (request.condition) HELIUM_TRY(request.condition(endpoint));
  if (!is_temporary(endpoint)) HELIUM_TRY(check_settings_fit_size(cluster.config, endpoint));
  HELIUM_ASSIGN(launch.storage, clients::check_pageserver(cluster.config, endpoint.tenant));
  if (const Status quota = check_quota(cluster, endpoint); !quota) {
    if (quota.error().code != kNotAllowed || !may_skip) return fail(quota.error());
    print_line("endpoint {} is not started, because {}", endpoint.name, quota.error().message);
    return false;
  }
  HELIUM_ASSIGN(launch.primaries, conflicting_primaries(cluster, endpoint));
  const std::vector<RunningPrimary>& primaries = launch.primaries;
  for (const RunningPrimary& primary : primaries)
    launch.primary_agents.push_back(find_compute(cluster, primary.endpoint).value_or(0));
  const auto serving = std::ranges::find_if(primaries, &RunningPrimary::is_serving);
  if (serving != primaries.end() && may_skip) {
    print_line("endpoint {} is not started, because {} serves branch '{}'", endpoint.name, serving->endpoint.name,
               endpoint.branch_name);
    return false;
  }
  HELIUM_TRY(check_conflicting_primaries(endpoint, primaries, request.if_in_use == IfBranchInUse::kTakeOver));
  if (!launch.is_attempted)
    print_line("Starting new endpoint {} (PostgreSQL v{}) on timeline {} ...", endpoint.name, endpoint.pg_version,
               to_string(endpoint.timeline));
  HELIUM_TRY(prepare_timeline(cluster, endpoint));
  std::optional<uint64_t> latest_term;
  HELIUM_TRY(check_state_is_current(cluster, endpoint, latest_term));
  launch.takes_over |= !primaries.empty();
  // An agent on another node makes no trial start before it replaces the primary.
  if (launch.takes_over && !is_local(cluster.config, endpoint)) HELIUM_TRY(check_endpoint_settings(cluster, endpoint));
  // During a takeover, the previous primary keeps the autostart flag until this endpoint has replaced it.
  HELIUM_ASSIGN(const state::WorkLock launching,
                register_launch(cluster, endpoint, launch.storage, /*sets_autostart=*/!launch.takes_over));
  launch.is_attempted = true;
  HELIUM_TRY(stop_starting_primaries(cluster, endpoint, primaries));
  HELIUM_TRY(end_primaries_on_other_nodes(cluster, endpoint));
  const bool has_running_primary = std::ranges::any_of(
      primaries, [](const RunningPrimary& primary) { return primary.state != ComputeState::kStarting; });
  HELIUM_ASSIGN(launch.compute, launch_compute(cluster, endpoint, has_running_primary,
                                               agent_flags(request.cache_options), latest_term));
  return true;
}

// Gives the endpoint an agent unless it has one. Every start by the control plane or a command goes through here.
// Returns false if there is nothing to wait for.
Result<bool> launch_endpoint(state::Cluster& cluster, const std::string& name, const LaunchRequest& request,
                             Launch& launch) {
  HELIUM_ASSIGN(const LaunchLock lock, lock_for_launch(cluster, name));
  launch = {.endpoint = lock.endpoint, .takes_over = launch.takes_over, .is_attempted = launch.is_attempted};
  Endpoint& endpoint = launch.endpoint;
  HELIUM_TRY(check_may_start(cluster, endpoint));
  if (request.cache_options.cold) HELIUM_TRY(stop_frozen(cluster, {endpoint}));
  if (is_frozen_on_its_node(cluster, endpoint)) {
    if (request.condition) HELIUM_TRY(request.condition(endpoint));
    HELIUM_ASSIGN(const bool is_thawed, thaw_endpoint(cluster, endpoint));
    if (is_thawed) print_line("endpoint {} was frozen, and is running again", name);
    if (is_thawed && endpoint.autostart && !awaits_catalog(cluster, endpoint)) return false;
  }
  HELIUM_TRY(place_endpoint(cluster, endpoint));
  HELIUM_ASSIGN(const std::optional<pid_t> pid, find_compute_for_launch(cluster, endpoint));
  if (!pid) return launch_stopped(cluster, request, launch);
  print_line("endpoint {} is already running, pid: {}", name, *pid);
  launch.compute.pid = *pid;
  if (is_local(cluster.config, endpoint))
    launch.compute.log_offset = process::log_offset_of_running_daemon(cluster.endpoint_files(name));
  return true;
}

Status launch_and_wait(state::Cluster& cluster, const std::string& name, const LaunchRequest& request, Launch& launch) {
  constexpr int kPortAttempts = 3;
  for (int attempt = 1;; ++attempt) {
    HELIUM_ASSIGN(const bool must_wait, launch_endpoint(cluster, name, request, launch));
    if (!must_wait) return {};
    const Endpoint& endpoint = launch.endpoint;
    warn_on_failure("notify the primaries", notify_primaries(cluster, endpoint));
    const Status ready = wait_for_compute(cluster, endpoint, launch.compute);
    if (!ready) {
      launch.compute.cancel_pipe.reset();  // Closing the pipe makes the agent exit, unless it was already elected.
      wait_for_compute_exit(cluster, endpoint, kFencedExitTimeout);
    }
    if (ready) kill_replaced_primaries(cluster, launch.primaries, launch.primary_agents);
    if (ready || node::has_taken_over(cluster, endpoint)) report_takeover(cluster, endpoint, launch.primaries);
    if (ready) {
      if (!endpoint.autostart) HELIUM_TRY(set_autostart_if_running(cluster, endpoint, launch.storage));
      if (endpoint.is_primary() && awaits_catalog(cluster, endpoint)) HELIUM_TRY(sync_catalog(cluster, endpoint));
      print_line("Starting postgres at '{}'", node::direct_uri(cluster, endpoint));
      // A client that waits for a wake would not see the notices, and they cost a round trip.
      if (!prints_to_log())
        for (const std::string& notice : compute_notices(cluster, endpoint)) print_line("warning: {}", notice);
      if (endpoint.is_primary()) warn_on_failure("notify the standbys", notify_standbys(cluster, endpoint));
      return {};
    }
    // Retry if an outgoing connection took the port between the check and the launch.
    const bool port_was_taken = endpoint.pg_port != 0 && is_local(cluster.config, endpoint) &&
                                !find_compute(cluster, endpoint) &&
                                !process::is_port_free({endpoint_host(cluster.config), endpoint.pg_port});
    if (!port_was_taken || attempt == kPortAttempts) return ready;
  }
}

}  // namespace

Status check_may_start(const state::Cluster& cluster, const Endpoint& endpoint) {
  if (endpoint.api_settings.is_disabled)
    return fail(kNotAllowed, fmt::format("endpoint '{}' is disabled", endpoint.name),
                "Set its 'disabled' field to false through the API.");
  const state::TimelineConfig* timeline = cluster.config.find_timeline({endpoint.tenant, endpoint.timeline});
  if (timeline == nullptr || (endpoint.is_point_in_time && endpoint.name.starts_with(kCopySourcePrefix))) return {};
  const state::TenantConfig& tenant = *cluster.config.find_tenant(endpoint.tenant);
  if (state::serves_source(endpoint) && !timeline->branch.has_source)
    return fail(kNotAllowed, "the branch follows no source");
  // A primary would win the next election, and end the source's history.
  if (!state::serves_source(endpoint) && !endpoint.is_point_in_time) HELIUM_TRY(check_has_no_source(*timeline));
  // A static endpoint may read a history timeline, under the rules of the branch whose history that is.
  if (endpoint.mode == EndpointMode::kStatic) timeline = &state::current_timeline_of(tenant, *timeline);
  // A job may read a snapshot, and a deleted branch that others descend from.
  if (is_job_endpoint(endpoint) && !tenant.project.deleted && !timeline->branch.is_listed()) return {};
  if (endpoint.is_point_in_time) {
    HELIUM_ASSIGN(const std::vector<Endpoint> endpoints, endpoints_on(cluster, {endpoint.tenant, timeline->id}));
    if (const Endpoint* primary = primary_among(endpoints, timeline->id))
      HELIUM_TRY(check_may_start(cluster, *primary));
  }
  return check_may_start(tenant, *timeline);
}

bool awaits_catalog(const state::Cluster& cluster, const Endpoint& endpoint) {
  const state::TimelineConfig* timeline = cluster.config.find_timeline({endpoint.tenant, endpoint.timeline});
  return timeline != nullptr && timeline->awaits_catalog && endpoint.mode != EndpointMode::kStatic;
}

Result<LaunchLock> lock_for_launch(state::Cluster& cluster, const std::string& name) {
  HELIUM_ASSIGN(state::WorkLock launches, state::lock_launches(cluster, state::WorkLock::Mode::kShared));
  HELIUM_ASSIGN(Endpoint endpoint, load_endpoint(cluster, name));
  while (true) {  // Repeat if a restore has moved the endpoint to another timeline.
    const TimelineId locked = endpoint.timeline;
    HELIUM_ASSIGN(state::WorkLock timeline, state::lock_timeline(cluster, locked));
    HELIUM_TRY(cluster.refresh());
    HELIUM_ASSIGN(endpoint, load_endpoint(cluster, name));
    if (endpoint.timeline == locked) return LaunchLock{std::move(launches), std::move(timeline), std::move(endpoint)};
  }
}

bool is_running_or_launching(const state::Cluster& cluster, const Endpoint& endpoint) {
  // Check the lock first, because a launch releases it only after the agent exists.
  return state::WorkLock::is_held(cluster, launch_lock_name(endpoint)) || find_compute(cluster, endpoint);
}

Status start_one_endpoint(state::Cluster& cluster, const std::string& name, IfBranchInUse if_in_use,
                          CacheStartOptions cache_options, const LaunchCondition& condition) {
  Launch launch;
  Status started = launch_and_wait(cluster, name, {if_in_use, cache_options, condition}, launch);
  if (!started && launch.is_attempted) restart_previous_primary(cluster, launch.endpoint);
  return started;
}

Status start_endpoints(state::Cluster& cluster, const std::vector<std::string>& names) {
  // Start primaries first, because a standby must restart if its primary starts with higher settings.
  std::vector<std::string> sorted_names = names;
  std::ranges::stable_partition(sorted_names, [&](const std::string& name) {
    return load_endpoint(cluster, name).value_or(Endpoint()).is_primary();
  });
  Status first_error;
  for (const std::string& name : sorted_names)
    keep_first_error(first_error, start_one_endpoint(cluster, name, IfBranchInUse::kSkip));
  return first_error;
}

Status stop_compute(const state::Cluster& cluster, const std::string& name, node::StopMode mode) {
  HELIUM_ASSIGN(const Endpoint endpoint, load_endpoint(cluster, name));
  HELIUM_TRY(cancel_pending_start(cluster, name));
  if (find_compute(cluster, endpoint)) {
    if (mode != node::StopMode::kFast) return stop_computes(cluster, {endpoint}, mode, kEndpointImmediateStopTimeout);
    HELIUM_TRY(stop_computes(cluster, {endpoint}, mode, kEndpointFastStopTimeout));
    return check_stopped_cleanly(cluster, {endpoint});
  }
  process::wait_until_stopped(cluster.endpoint_files(name).pid_file, Timeout(0));  // Removes a stale pid file.
  print_line("endpoint {} is not running", name);
  return {};
}

void restart_previous_primary(state::Cluster& cluster, const Endpoint& endpoint) {
  const Result<state::WorkLock> launches = state::lock_launches(cluster, state::WorkLock::Mode::kShared);
  const Result<state::WorkLock> timeline = state::lock_timeline(cluster, endpoint.timeline);
  if (!launches || !timeline || !cluster.load() || find_compute(cluster, endpoint)) return;
  if (!clients::check_pageserver(cluster.config, endpoint.tenant)) return;
  const Result<std::vector<Endpoint>> endpoints = endpoints_on(cluster, {endpoint.tenant, endpoint.timeline});
  if (!endpoints) return print_line("{}", endpoints.error().full_text());
  for (const Endpoint& other : *endpoints) {
    if (!other.conflicts_with(endpoint) || !other.autostart) continue;
    const Result<std::vector<RunningPrimary>> primaries = conflicting_primaries(cluster, other);
    if (!primaries) return print_line("{}", primaries.error().full_text());
    if (std::ranges::any_of(*primaries, &RunningPrimary::is_serving) || !check_may_start(cluster, other)) continue;
    if (const ComputeState state = compute_state(cluster, other); find_compute(cluster, other)) {
      if (state == ComputeState::kUnresponsive || state == ComputeState::kStopping || !is_superseded(cluster, other))
        continue;
      if (!stop_compute(cluster, other.name, node::StopMode::kImmediate)) continue;
    }
    Launch launch;
    const Result<bool> launched = launch_endpoint(cluster, other.name, {IfBranchInUse::kSkip}, launch);
    if (launched && !*launched) continue;
    print_line("{}", launched ? fmt::format("Endpoint '{}' was restarted", other.name) : launched.error().full_text());
  }
}

Status destroy_endpoint(state::Cluster& cluster, const Endpoint& endpoint) {
  const std::string& name = endpoint.name;
  const fs::path dir = cluster.endpoint_files(name).dir;
  HELIUM_TRY(cluster.refresh());
  const auto is_replaced = [&] {
    return find_endpoint(cluster, name).value_or(endpoint).branch_id != endpoint.branch_id;
  };
  if (is_replaced()) return {};
  HELIUM_TRY(end_assignment(cluster, endpoint, /*removes_files=*/true));
  // Do the slow parts before taking the cluster lock. The caches can have many gigabytes.
  remove_credentials(cluster, name);
  // A cutover must not wait for this, and helium_node does it too.
  if (!state::serves_source(endpoint)) node::delete_removed_endpoints(cluster);
  node::unmount_sandbox(dir);
  std::error_code error;
  HELIUM_ASSIGN(const state::ClusterLock lock, cluster.take_lock());
  HELIUM_TRY(cluster.load(endpoint.tenant));
  if (is_replaced()) return {};
  const Result<Endpoint> current = find_endpoint(cluster, name);
  if (current) remove_route(cluster, current->id());
  fs::remove_all(dir, error);
  if (error)
    return fail(ErrorCode::kIo, fmt::format("could not remove directory '{}': {}", dir.string(), error.message()));
  HELIUM_TRY(remove_endpoint_record(cluster, name));
  if (current) {
    // If the other endpoints cannot be read, the lock file counts as in use.
    const Result<std::vector<Endpoint>> others = endpoints_on(cluster, {current->tenant, current->timeline});
    if (others && others->empty()) node::remove_unused_primary_lock(cluster, *current);
    publish_routes(cluster, {current->tenant, current->timeline});
  }
  print_line("endpoint {} destroyed", name);
  return {};
}

Status clear_autostart(const state::Cluster& cluster, const std::string& name) {
  Result<Endpoint> endpoint = load_endpoint(cluster, name);
  if (!endpoint || !endpoint->autostart) return {};
  endpoint->autostart = false;
  if (Status stored = store_endpoint(cluster, *endpoint); !stored) print_line("{}", stored.error().full_text());
  return {};
}

}  // namespace helium::control
