#include "control/core/operations/effects.h"

#include <csignal>
#include <thread>

#include "common/base/failpoint.h"
#include "control/core/catalog/catalog.h"
#include "control/core/documents.h"
#include "control/core/endpoints/endpoint_start.h"
#include "control/core/endpoints/old_primaries.h"
#include "control/core/storage_errors.h"
#include "control/core/operations/turn.h"
#include "control/core/usage.h"
#include "control/clients/pageserver_call.h"
#include "control/clients/timelines.h"

namespace helium::control {
namespace {

constexpr Timeout kSuspendPatience = std::chrono::seconds(30), kWakePatience = std::chrono::seconds(25);

// A failpoint for tests, selected by values like HELIUM_CONTROL_DIES_AT="before swap" or "after start".
void may_die(std::string_view when, StepKind kind) {
  static const Failpoint failpoint("HELIUM_CONTROL_DIES_AT");
  failpoint.hit(fmt::format("{} {}", when, step_name(kind)));
}

// Creates the timeline if it is unfinished. The slow request to the pageserver runs without the cluster lock.
Result<Lsn> ensure_timeline(Cluster& cluster, const TenantTimelineId& id) {
  const TimelineConfig* timeline = cluster.config.find_timeline(id);
  if (timeline == nullptr || !timeline->creation) return Lsn();
  HELIUM_ASSIGN(const PageserverTimeline made,
                create_at_pageserver(cluster.config, *cluster.config.find_tenant(id.tenant), *timeline));
  if (!timeline->ancestor_id)
    HELIUM_TRY(cluster.update([&](ClusterConfig&) { return finish_creation(cluster, id.tenant, id.timeline); }));
  return made.start_lsn;
}

// Stops the computes, escalating from a fast stop to an immediate stop to SIGKILL. Without a majority of safekeepers, a
// compute cannot write its final WAL record, and it is safe to stop without it. A frozen compute must not block its
// branch.
Status end_computes(const Cluster& cluster, const std::vector<Endpoint>& endpoints) {
  const bool can_commit = endpoints.empty() || check_safekeeper_majority(cluster.config);
  if (can_commit && stop_computes(cluster, endpoints, StopMode::kFast, kSuspendPatience)) return {};
  Status ended = stop_computes(cluster, endpoints, StopMode::kImmediate, kSuspendPatience / 3);
  for (const Endpoint& endpoint : endpoints) {
    if (!ended) kill_postgres_of(cluster, endpoint);
    if (!ended) signal_daemon(cluster.endpoint_files(endpoint.name).pid_file, SIGKILL);
  }
  return ended;
}

// Stops and destroys endpoints. The caller must already have made it impossible to start them.
Status remove_endpoints(Cluster& cluster, const std::vector<Endpoint>& endpoints) {
  for (const Endpoint& endpoint : endpoints) (void)remember_catalog(cluster, endpoint);
  HELIUM_TRY(end_computes(cluster, endpoints));
  for (const Endpoint& endpoint : endpoints) {
    HELIUM_ASSIGN(const ClusterLock lock, cluster.take_lock());
    HELIUM_TRY(cluster.load());
    if (find_endpoint(cluster, endpoint.name).value_or(endpoint).branch_id == endpoint.branch_id)
      HELIUM_TRY(destroy_endpoint(cluster, endpoint.name));
  }
  return {};
}

Status put_endpoint(Cluster& cluster, const std::string& registration) {
  HELIUM_ASSIGN(Endpoint wanted, decode_endpoint(registration));
  {
    HELIUM_ASSIGN(const ClusterLock lock, cluster.take_lock());
    HELIUM_TRY(cluster.load());
    if (Result<Endpoint> present = find_endpoint(cluster, wanted.name)) {
      if (present->branch_id != wanted.branch_id)
        return fail(ErrorCode::kExists, fmt::format("endpoint name '{}' is now used on another branch", wanted.name));
      present->service = wanted.service;
      present->settings = wanted.settings;
      wanted = *present;
    } else {
      wanted.wanted = wanted.ports_are_chosen = false;
      HELIUM_ASSIGN(std::tie(wanted.pg_port, wanted.http_port), choose_endpoint_ports(cluster));
    }
    HELIUM_TRY(store_endpoint(cluster, wanted, cluster.identity()));
  }
  return wanted.service.is_disabled ? Status() : tell_suspend_timeout(cluster, wanted);
}

Status suspend_endpoint(Cluster& cluster, const Endpoint& endpoint) {
  const std::vector<Endpoint> running = running_among(cluster, {endpoint});
  if (endpoint.writes() && compute_state(cluster, endpoint) == ComputeState::kRunning) (void)sync_catalog(cluster, endpoint);
  // First request that the agent suspends itself. Unless it is busy, it then saves a copy of its roles, so that
  // unauthenticated clients cannot wake it.
  if (find_compute(cluster, endpoint)) (void)call_agent(cluster, endpoint, "POST", "/v1/sleep", "", std::chrono::seconds(5));
  HELIUM_TRY(end_computes(cluster, {endpoint}));
  HELIUM_ASSIGN(const ClusterLock lock, cluster.take_lock());
  HELIUM_TRY(cluster.load());
  if (!find_compute(cluster, endpoint)) HELIUM_TRY(no_longer_want(cluster, endpoint.name));
  return check_stopped_cleanly(cluster, running);
}

// Sessions at a point in time were admitted by the primary, so they end when the primary is disabled.
Status end_points_in_time(const Cluster& cluster, const Endpoint& disabled) {
  std::vector<Endpoint> points = endpoints_on(cluster, {disabled.tenant, disabled.timeline});
  std::erase_if(points, [](const Endpoint& each) { return !each.is_for_proxy; });
  return end_computes(cluster, points);
}

// Returns the LSN that the agent reports: what a primary has committed, or what a standby has replayed.
Result<Lsn> reported_lsn(const Cluster& cluster, const Endpoint& endpoint) {
  HELIUM_ASSIGN(const std::string body, ask_compute(cluster, endpoint));
  nlohmann::json status = nlohmann::json::parse(body, nullptr, false);
  return parse_lsn(status.is_object() && status["lsn"].is_string() ? status["lsn"].get<std::string>() : "");
}

// A running standby refuses a new password until it has replayed it. The wait is bounded, because a standby may be
// paused or delayed on purpose.
void wait_for_standbys(const Cluster& cluster, const Endpoint& primary) {
  constexpr Timeout kReplayTimeout = std::chrono::seconds(5), kReplayPoll{10};
  std::vector<Endpoint> standbys = endpoints_on(cluster, {primary.tenant, primary.timeline});
  std::erase_if(standbys, [&](const Endpoint& each) {
    return each.mode != EndpointMode::kStandby || !find_compute(cluster, each);
  });
  if (standbys.empty()) return;
  const Lsn committed = reported_lsn(cluster, primary).value_or(Lsn());
  const auto deadline = std::chrono::steady_clock::now() + kReplayTimeout;
  for (const Endpoint& standby : standbys) {
    while (std::chrono::steady_clock::now() < deadline &&
           reported_lsn(cluster, standby).value_or(committed) < committed)
      std::this_thread::sleep_for(kReplayPoll);
  }
}

Status perform_at_endpoint(Cluster& cluster, const TenantId& tenant, const Step& step) {
  const Result<Endpoint> endpoint = find_endpoint(cluster, step.endpoint);
  const bool is_there = endpoint && endpoint->tenant == tenant;
  const bool stops = step.kind == StepKind::kSuspend || step.kind == StepKind::kRemoveEndpoint;
  if (stops && is_there && endpoint->writes() && endpoint->service.is_disabled)
    HELIUM_TRY(end_points_in_time(cluster, *endpoint));
  if (step.kind == StepKind::kSuspend) return is_there ? suspend_endpoint(cluster, *endpoint) : Status();
  if (step.kind == StepKind::kRemoveEndpoint) return is_there ? remove_endpoints(cluster, {*endpoint}) : Status();
  if (!is_there) return fail(ErrorCode::kNotFound, fmt::format("endpoint '{}' no longer exists", step.endpoint));
  HELIUM_TRY(wake_endpoint(cluster, step.endpoint));
  if (step.kind == StepKind::kStart) return {};
  HELIUM_ASSIGN(const CatalogChange change, decode_change(step.input));
  // The start may have changed its ports.
  HELIUM_ASSIGN(const Endpoint running, find_endpoint(cluster, step.endpoint));
  Status changed = sync_catalog(cluster, running, change);
  if (changed) wait_for_standbys(cluster, running);
  // This error is PostgreSQL's. It is shown in full, because names of the tenant's objects may look like paths.
  if (!changed && changed.error().code == ErrorCode::kExists) return fail(with_public_code(kConflict, changed.error()));
  return made_public(std::move(changed));
}

Status perform_plain_step(Cluster& cluster, const TenantTimelineId& id, const Step& step) {
  switch (step.kind) {
    case StepKind::kClose:
    case StepKind::kSwap: return {};
    case StepKind::kStopEndpoints: {
      std::vector<Endpoint> endpoints = endpoints_on(cluster, id);
      std::erase_if(endpoints,
                    [](const Endpoint& each) { return each.mode == EndpointMode::kStatic && !each.is_for_proxy; });
      return end_computes(cluster, endpoints);
    }
    case StepKind::kRemoveEndpoints: return remove_endpoints(cluster, endpoints_on(cluster, id));
    case StepKind::kPurge: {
      const auto gone =
          call_pageserver(cluster.config, "DELETE", id.timeline.is_valid() ? timeline_path(id) : tenant_path(id.tenant));
      return gone || gone.error().code == ErrorCode::kNotFound ? Status() : fail(gone.error());
    }
    case StepKind::kConfigure:
      HELIUM_TRY(call_pageserver(cluster.config, "PUT", tenant_path(id.tenant) + "/config",
                                 nlohmann::json::parse(step.input, nullptr, false)));
      return {};
    case StepKind::kPutEndpoint: return put_endpoint(cluster, step.input);
    default: return perform_at_endpoint(cluster, id.tenant, step);
  }
}

std::string recovery_id(const TenantTimelineId& id) {
  return id.timeline.is_valid() ? to_string(id.timeline) : "project " + to_string(id.tenant);
}

}  // namespace

Result<Lsn> perform_step(Cluster& cluster, const Operation& operation) {
  const Step& step = operation.steps.at(operation.next_step);
  const TenantTimelineId id{operation.tenant, step.timeline};
  may_die("before", step.kind);
  Result<Lsn> outcome;
  if (step.kind == StepKind::kCreateTimeline) outcome = ensure_timeline(cluster, id);
  else HELIUM_TRY(diagnose_outage(cluster.config, id.tenant, perform_plain_step(cluster, id, step)));
  may_die("after", step.kind);
  return diagnose_outage(cluster.config, id.tenant, std::move(outcome));
}

Status wake_endpoint(Cluster& cluster, const std::string& name) {
  const Turn turn("start " + name, kWakePatience);
  if (!turn) return fail(ErrorCode::kTimeout, fmt::format("timed out waiting for endpoint '{}' to start", name));
  HELIUM_TRY(cluster.load());
  HELIUM_ASSIGN(const Endpoint endpoint, find_endpoint(cluster, name));
  HELIUM_TRY(check_may_start(cluster, endpoint));
  const bool awaits = awaits_catalog(cluster, endpoint);
  if (awaits && !endpoint.writes()) {
    const std::vector<Endpoint> all = endpoints_on(cluster, {endpoint.tenant, endpoint.timeline});
    const Endpoint* primary = primary_among(all, endpoint.timeline);
    if (primary == nullptr)
      return fail(kNotAllowed, "a read replica cannot start until this branch has had a read-write endpoint",
                  "Create one, then connect again.");
    HELIUM_TRY(wake_endpoint(cluster, primary->name));
  }
  const ComputeState state = compute_state(cluster, endpoint);
  if (state == ComputeState::kRunning && !awaits) return {};
  HELIUM_TRY(diagnose_outage(cluster.config, endpoint.tenant, check_quota(cluster, endpoint)));
  const bool ends = state == ComputeState::kStopping || state == ComputeState::kFailed;
  if (ends && !wait_until_stopped(cluster.endpoint_files(name).pid_file, kWakePatience))
    return fail(ErrorCode::kTimeout, fmt::format("timed out waiting for endpoint '{}' to stop", name));
  Status started = start_one_endpoint(cluster, name, WhenServed::kRefuse);
  // Retry once. An agent that has stopped responding looks like one that is still starting, and an agent may be killed
  // during its start.
  if (!started && started.error().code == ErrorCode::kInternal)
    started = start_one_endpoint(cluster, name, WhenServed::kRefuse);
  return diagnose_outage(cluster.config, endpoint.tenant, std::move(started));
}

Step put_endpoint_step(const Endpoint& endpoint) {
  return {.kind = StepKind::kPutEndpoint, .endpoint = endpoint.name, .input = encode_endpoint(endpoint, {}, {}, {})};
}

void remember_endpoints(Cluster& cluster, const TenantTimelineId& id) {
  std::vector<std::string> registrations;
  for (const Endpoint& endpoint : endpoints_on(cluster, id)) registrations.push_back(put_endpoint_step(endpoint).input);
  cluster.stage({kRemovedEndpointsKind, recovery_id(id), to_string(id.tenant), json_text(registrations)});
}

Status recover_endpoints(Cluster& cluster, const TenantTimelineId& id, Operation& operation) {
  HELIUM_ASSIGN(const auto registrations, load_document<std::vector<std::string>>(cluster, kRemovedEndpointsKind, recovery_id(id)));
  for (const std::string& registration : registrations) {
    HELIUM_ASSIGN(const Endpoint endpoint, decode_endpoint(registration));
    if (!find_endpoint(cluster, endpoint.name)) operation.steps.push_back(put_endpoint_step(endpoint));
  }
  cluster.stage({kRemovedEndpointsKind, recovery_id(id)});
  return {};
}

}  // namespace helium::control
