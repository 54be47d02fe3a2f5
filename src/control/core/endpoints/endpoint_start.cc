#include "control/core/endpoints/endpoint_start.h"

#include <algorithm>

#include "control/state/branch_records.h"
#include "common/base/output.h"
#include "common/process/ports.h"
#include "control/core/branch_rules.h"
#include "control/core/catalog/catalog.h"
#include "control/core/endpoints/endpoint_keys.h"
#include "control/core/endpoints/old_primaries.h"
#include "control/core/endpoints/routes.h"
#include "control/clients/history_check.h"
#include "control/clients/timelines.h"

namespace helium::control {
namespace {

namespace fs = std::filesystem;

constexpr Timeout kEndpointFastStopTimeout = std::chrono::seconds(60);
constexpr Timeout kEndpointImmediateStopTimeout = std::chrono::seconds(10);
constexpr Timeout kFencedEndTimeout = std::chrono::seconds(10);

// Ensures that the endpoint's timeline exists at the pageserver and, unless the endpoint is static, at the safekeepers.
// The caller must hold the cluster lock.
Status prepare_timeline(Cluster& cluster, const Endpoint& endpoint) {
  if (endpoint.writes()) HELIUM_TRY(check_safekeeper_majority(cluster.config));
  HELIUM_TRY(finish_creation(cluster, endpoint.tenant, endpoint.timeline));
  TenantConfig* tenant = cluster.config.find_tenant(endpoint.tenant);
  TimelineConfig* timeline = tenant == nullptr ? nullptr : tenant->find_timeline(endpoint.timeline);
  if (timeline == nullptr) {
    return fail(ErrorCode::kNotFound, fmt::format("endpoint '{}' belongs to timeline {}, which does not exist in this cluster",
                                                  endpoint.name, to_string(endpoint.timeline)),
                fmt::format("Run 'helium endpoint stop {} --destroy', then create the endpoint again.", endpoint.name));
  }
  return endpoint.mode == EndpointMode::kStatic ? Status() : create_at_safekeepers(cluster, tenant->id, *timeline);
}

// Refuses to start an endpoint on state that was restored from an older copy (docs/concepts/restored-state.md).
Status check_state_is_current(const Cluster& cluster, const Endpoint& endpoint) {
  if (endpoint.mode == EndpointMode::kStatic) return {};
  const fs::path file = cluster.endpoint_files(endpoint.name).folder / "endpoint.json";
  const TimelineId last_timeline = decode_endpoint(read_registration(cluster, file).value_or("")).value_or(endpoint).timeline;
  const TimelineConfig& timeline = *cluster.config.find_timeline({endpoint.tenant, endpoint.timeline});
  for (const TimelineId& newer : {recorded_timeline(cluster, timeline.branch).value_or(timeline.id), last_timeline}) {
    const std::string why = describe_unregistered_timeline(cluster.config, {endpoint.tenant, newer});
    if (why.empty()) continue;
    return fail(kHistoryConflict,
                fmt::format("endpoint '{}' would serve outdated data, because a restore or reset moved branch '{}' to a "
                            "newer timeline: {}", endpoint.name, endpoint.branch_name, why),
                fmt::format("After that, run 'helium timeline restore {} --from NAME' to give the branch its newest data.",
                            endpoint.branch_name));
  }
  Status checked = check_one_history(cluster.config, endpoint.tenant, timeline);
  // Any other error is left to the agent, which waits for storage or reports it.
  if (checked || checked.error().code != ErrorCode::kExists) return {};
  checked.error().code = kHistoryConflict;
  return checked;
}

// Marks the endpoint to be started by 'helium start', and unmarks the branch's other primaries.
Status want(const Cluster& cluster, Endpoint& endpoint, const ClusterIdentity& storage) {
  for (Endpoint& other : endpoints_on(cluster, {endpoint.tenant, endpoint.timeline})) {
    if (!other.is_rival_of(endpoint) || !other.wanted) continue;
    other.wanted = false;
    HELIUM_TRY(store_endpoint(cluster, other, storage));
  }
  endpoint.wanted = true;
  return store_endpoint(cluster, endpoint, storage);
}

std::string connection_string(const Cluster& cluster, const Endpoint& endpoint) {
  return fmt::format("postgresql://cloud_admin@{}:{}/postgres", cluster.config.host, endpoint.pg_port);
}

// Fails if another primary serves the branch, unless `take_over` is set. A failed or unreachable primary does not block
// the start.
Status check_holders(const Endpoint& endpoint, const std::vector<Holder>& holders, bool take_over) {
  for (const Holder& holder : holders) {
    const std::string& other = holder.endpoint.name;
    if (!holder.serves()) {
      say("Endpoint '{}' is the primary of branch '{}' but does not serve it (state: {}), so '{}' takes over", other, endpoint.branch_name, to_string(holder.state),
          endpoint.name);
    } else if (!take_over) {
      return fail(kBranchInUse,
                  fmt::format("endpoint '{}' serves branch '{}' (state: {}), and a branch can have only one primary", other,
                              endpoint.branch_name, to_string(holder.state)),
                  fmt::format("Stop it with 'helium endpoint stop {}', or replace it with 'helium endpoint start {} "
                              "--take-over'.", other, endpoint.name));
    }
  }
  return {};
}

// Stops the other primaries that are still starting, because one of them could take the branch back by a later
// election. The remaining ones keep running until this endpoint wins its election.
Status stop_starting(const Cluster& cluster, const Endpoint& endpoint, const std::vector<Holder>& holders) {
  std::vector<Endpoint> starting;
  for (const Holder& holder : holders) {
    if (holder.state == ComputeState::kStarting) starting.push_back(holder.endpoint);
  }
  if (starting.empty()) return {};
  HELIUM_TRY(try_endpoint(cluster, endpoint));  // Do not stop the others for an endpoint that cannot start.
  return stop_computes(cluster, starting, StopMode::kImmediate, kEndpointImmediateStopTimeout);
}

// Called after `endpoint` has won its election. Waits for the previous primaries to exit, and reports the takeover.
void tell_of_the_ended(const Cluster& cluster, const Endpoint& endpoint, const std::vector<Holder>& holders) {
  for (const Holder& holder : holders) {
    if (holder.state == ComputeState::kStarting) continue;  // stop_starting() has already stopped it.
    note_taker(cluster, holder.endpoint, endpoint.name);
    if (!holder.serves()) continue;
    if (wait_until_stopped(cluster.endpoint_files(holder.endpoint.name).pid_file, kFencedEndTimeout)) {
      say("Endpoint '{}' was stopped: '{}' took over branch '{}'", holder.endpoint.name, endpoint.name, endpoint.branch_name);
    } else {
      say("Endpoint '{}' can no longer write to branch '{}': '{}' took over", holder.endpoint.name, endpoint.branch_name,
          endpoint.name);
    }
  }
  // One of them may have suspended and saved its roles in the meantime.
  if (!holders.empty()) forget_roles_of_rivals(cluster, endpoint);
}

// Kills the PostgreSQL of replaced primaries that do not respond. The new agent has already killed the others, but not
// those that an earlier release started without a primary lock.
void kill_replaced_primaries(const Cluster& cluster, const std::vector<Holder>& holders, const std::vector<pid_t>& agents) {
  for (size_t i = 0; i < holders.size(); ++i) {
    // A different agent pid means a later start of that endpoint, which may have taken the branch back.
    if (holders[i].state == ComputeState::kSilent && find_compute(cluster, holders[i].endpoint) == agents[i])
      kill_postgres_of(cluster, holders[i].endpoint);
  }
}

// Sets the autostart flag after a takeover, unless the endpoint was stopped in the meantime. Reloads the registration,
// which may have changed too.
Status want_if_it_runs(Cluster& cluster, const std::string& name, const ClusterIdentity& storage) {
  HELIUM_ASSIGN(const ClusterLock lock, cluster.take_lock());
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

// Starts the endpoint. Sets `begun` before any other primary can be ended for this start.
Status bring_up(Cluster& cluster, const std::string& name, WhenServed when_served, StartWarmth warmth,
                std::optional<Endpoint>& begun) {
  constexpr int kPortAttempts = 3;
  bool takes_over = false;
  for (int attempt = 1;; ++attempt) {
    Endpoint endpoint;
    LaunchedCompute compute;
    std::vector<Holder> holders;
    std::vector<pid_t> holder_agents;
    ClusterIdentity storage;
    {
      HELIUM_ASSIGN(const ClusterLock lock, cluster.take_lock());
      HELIUM_TRY(cluster.load());
      HELIUM_ASSIGN(endpoint, load_endpoint(cluster, name));
      HELIUM_TRY(check_may_start(cluster, endpoint));
      if (const std::optional<pid_t> pid = find_compute(cluster, endpoint)) {
        say("endpoint {} is already running, pid: {}", name, *pid);
        compute.pid = *pid;
        std::error_code error;
        compute.log_from = fs::file_size(cluster.endpoint_files(name).log_file, error);
      } else {
        HELIUM_ASSIGN(storage, check_pageserver(cluster.config, endpoint.tenant));
        holders = other_holders(cluster, endpoint);
        for (const Holder& holder : holders) holder_agents.push_back(find_compute(cluster, holder.endpoint).value_or(0));
        const auto serving = std::ranges::find_if(holders, &Holder::serves);
        if (serving != holders.end() && when_served == WhenServed::kLeaveAlone) {
          say("endpoint {} is left alone: {} serves branch '{}'", name, serving->endpoint.name, endpoint.branch_name);
          return {};
        }
        HELIUM_TRY(check_holders(endpoint, holders, when_served == WhenServed::kTakeOver));
        if (attempt == 1) say("Starting new endpoint {} (PostgreSQL v{}) on timeline {} ...", name, endpoint.pg_version, to_string(endpoint.timeline));
        HELIUM_TRY(prepare_timeline(cluster, endpoint));
        HELIUM_TRY(check_state_is_current(cluster, endpoint));
        HELIUM_TRY(take_ports(cluster, endpoint));
        make_room_to_launch(cluster, endpoint);
        takes_over |= !holders.empty();
        // During a takeover, the previous primary keeps the autostart flag until this one has the branch.
        HELIUM_TRY(takes_over ? store_endpoint(cluster, endpoint, storage) : want(cluster, endpoint, storage));
        begun = endpoint;
        HELIUM_TRY(stop_starting(cluster, endpoint, holders));
        const bool somebody_is_left =
            std::ranges::any_of(holders, [](const Holder& holder) { return holder.state != ComputeState::kStarting; });
        HELIUM_ASSIGN(compute, launch_compute(cluster, endpoint, somebody_is_left, agent_flags(warmth)));
      }
    }
    tell_primaries_of(cluster, endpoint);
    const Status ready = wait_for_compute(cluster, endpoint, compute);
    if (!ready) {
      compute.leash.reset();  // Closing the pipe makes the agent exit, unless it was already elected.
      wait_until_stopped(cluster.endpoint_files(name).pid_file, kFencedEndTimeout);
    }
    if (ready) kill_replaced_primaries(cluster, holders, holder_agents);
    if (ready || has_taken_over(cluster, endpoint)) tell_of_the_ended(cluster, endpoint, holders);
    if (ready) {
      if (!endpoint.wanted) HELIUM_TRY(want_if_it_runs(cluster, name, storage));
      if (endpoint.writes() && awaits_catalog(cluster, endpoint)) HELIUM_TRY(sync_catalog(cluster, endpoint));
      say("Starting postgres at '{}'", connection_string(cluster, endpoint));
      for (const std::string& notice : compute_notices(cluster, endpoint)) say("warning: {}", notice);
      if (endpoint.writes()) tell_standbys_of(cluster, endpoint);
      return {};
    }
    // Retry if an outgoing connection took the port between the check and the launch.
    const bool port_was_taken = !find_compute(cluster, endpoint) && !is_port_free({cluster.config.host, endpoint.pg_port});
    if (!port_was_taken || attempt == kPortAttempts) return ready;
  }
}

}  // namespace

Status check_may_start(const Cluster& cluster, const Endpoint& endpoint) {
  if (endpoint.service.is_disabled)
    return fail(kNotAllowed, fmt::format("endpoint '{}' is disabled", endpoint.name),
                "Set its 'disabled' field to false through the API.");
  if (endpoint.is_for_proxy) {
    const std::vector<Endpoint> all = endpoints_on(cluster, {endpoint.tenant, endpoint.timeline});
    if (const Endpoint* primary = primary_among(all, endpoint.timeline)) HELIUM_TRY(check_may_start(cluster, *primary));
  }
  const TimelineConfig* timeline = cluster.config.find_timeline({endpoint.tenant, endpoint.timeline});
  return timeline == nullptr ? Status() : check_may_start(*cluster.config.find_tenant(endpoint.tenant), *timeline);
}

bool awaits_catalog(const Cluster& cluster, const Endpoint& endpoint) {
  const TimelineConfig* timeline = cluster.config.find_timeline({endpoint.tenant, endpoint.timeline});
  return timeline != nullptr && timeline->awaits_catalog && endpoint.mode != EndpointMode::kStatic;
}

Status start_one_endpoint(Cluster& cluster, const std::string& name, WhenServed when_served, StartWarmth warmth) {
  std::optional<Endpoint> begun;
  Status started = bring_up(cluster, name, when_served, warmth, begun);
  if (!started && begun) start_the_ended(cluster, *begun);
  return started;
}

Status start_endpoints(Cluster& cluster, const std::vector<std::string>& names) {
  // Start primaries first, because a standby must restart if its primary starts with higher settings.
  std::vector<std::string> in_turn = names;
  std::ranges::stable_partition(in_turn, [&](const std::string& name) { return load_endpoint(cluster, name).value_or(Endpoint()).writes(); });
  Status first;
  for (const std::string& name : in_turn) keep_first(first, start_one_endpoint(cluster, name, WhenServed::kLeaveAlone));
  return first;
}

Status end_compute(const Cluster& cluster, const std::string& name, StopMode mode) {
  HELIUM_ASSIGN(const Endpoint endpoint, load_endpoint(cluster, name));
  if (find_compute(cluster, endpoint)) {
    if (mode != StopMode::kFast) return stop_computes(cluster, {endpoint}, mode, kEndpointImmediateStopTimeout);
    HELIUM_TRY(stop_computes(cluster, {endpoint}, mode, kEndpointFastStopTimeout));
    return check_stopped_cleanly(cluster, {endpoint});
  }
  wait_until_stopped(cluster.endpoint_files(name).pid_file, Timeout(0));  // Removes a stale pid file.
  say("endpoint {} is not running", name);
  return {};
}

void start_the_ended(Cluster& cluster, const Endpoint& endpoint) {
  const Result<ClusterLock> lock = cluster.take_lock();
  if (!lock || !cluster.load() || find_compute(cluster, endpoint)) return;
  const Result<ClusterIdentity> storage = check_pageserver(cluster.config, endpoint.tenant);
  if (!storage) return;
  for (Endpoint& other : endpoints_on(cluster, {endpoint.tenant, endpoint.timeline})) {
    if (!other.is_rival_of(endpoint) || !other.wanted) continue;
    if (std::ranges::any_of(other_holders(cluster, other), &Holder::serves) || !check_may_start(cluster, other)) continue;
    if (const ComputeState state = compute_state(cluster, other); find_compute(cluster, other)) {
      if (state == ComputeState::kSilent || state == ComputeState::kStopping || !is_outbid(cluster, other)) continue;
      if (!end_compute(cluster, other.name, StopMode::kImmediate)) continue;
    }
    // Safekeepers may have been replaced since its last start.
    const Status stored = store_endpoint(cluster, other, *storage);
    const Result<LaunchedCompute> launched = stored ? launch_compute(cluster, other, false) : fail(stored.error());
    say("{}", launched ? fmt::format("Endpoint '{}' was restarted", other.name) : launched.error().full_text());
  }
}

Status destroy_endpoint(const Cluster& cluster, const std::string& name) {
  forget_credentials(cluster, name);
  const Result<Endpoint> endpoint = load_endpoint(cluster, name);
  if (endpoint) close_route(cluster, endpoint->id());
  std::error_code error;
  fs::remove_all(cluster.endpoint_files(name).folder, error);
  if (error) return fail(ErrorCode::kIo, fmt::format("could not remove directory '{}': {}", cluster.endpoint_files(name).folder.string(), error.message()));
  if (endpoint) remove_unused_primary_lock(cluster, *endpoint);
  if (endpoint) publish_routes(cluster, {endpoint->tenant, endpoint->timeline});
  say("endpoint {} destroyed", name);
  return {};
}

Status no_longer_want(const Cluster& cluster, const std::string& name) {
  Result<Endpoint> endpoint = load_endpoint(cluster, name);
  if (!endpoint || !endpoint->wanted) return {};
  endpoint->wanted = false;
  if (Status stored = store_endpoint(cluster, *endpoint); !stored) say("{}", stored.error().full_text());
  return {};
}

}  // namespace helium::control
