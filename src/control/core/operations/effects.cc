#include "control/core/operations/effects.h"

#include <csignal>
#include <set>
#include <thread>

#include "common/base/failpoint.h"
#include "common/base/text/json.h"
#include "common/state/config.h"
#include "common/state/error_codes.h"
#include "common/state/work_lock.h"
#include "control/clients/assignment.h"
#include "control/clients/shards.h"
#include "control/clients/timelines.h"
#include "control/core/branch_rules.h"
#include "control/core/catalog/catalog.h"
#include "control/core/computes/compute_stop.h"
#include "control/core/computes/node_calls.h"
#include "control/core/computes/node_choice.h"
#include "control/core/endpoints/endpoint_start.h"
#include "control/core/endpoints/fence.h"
#include "control/core/endpoints/forced_stop.h"
#include "control/core/endpoints/ports.h"
#include "control/core/endpoints/registration.h"
#include "control/core/endpoints/wake.h"
#include "control/core/operations/split.h"
#include "control/core/quotas.h"
#include "control/core/storage_errors.h"
#include "control/features/backup/erasure_record.h"
#include "control/features/backup/state_upload.h"
#include "control/store/documents.h"
#include "control/store/endpoint_records.h"
#include "control/store/history_timelines.h"
#include "control/store/state_store.h"
#include "common/state/source_endpoints.h"

namespace helium::control {
namespace {

void maybe_crash(std::string_view when, StepKind kind) {
  hit_failpoint(Failpoint::kControlDiesAt, fmt::format("{} {}", when, enum_name(kind)));
}

// Stores a registration. Unlike the API, a command can set every field, also the ports.
Status register_requested(state::Cluster& cluster, Endpoint& requested, bool is_command) {
  HELIUM_ASSIGN(const state::ClusterLock lock, cluster.take_lock());
  HELIUM_TRY(cluster.load(requested.tenant));
  Result<Endpoint> existing = find_endpoint(cluster, requested.name);
  if (existing && existing->branch_id != requested.branch_id)
    return fail(ErrorCode::kExists, fmt::format("endpoint name '{}' is now used on another branch", requested.name));
  if (is_command) {
    requested.autostart = existing && existing->autostart;
    requested.node = existing ? existing->node : node_for_new_endpoint(cluster, requested);
    // Another endpoint may have been given the same ports since the command chose them.
    if (!requested.has_fixed_ports && !check_ports_unused(cluster, requested)) {
      HELIUM_ASSIGN(std::tie(requested.pg_port, requested.http_port), choose_endpoint_ports(cluster));
    }
    HELIUM_TRY(check_ports_unused(cluster, requested));
    return store_endpoint(cluster, requested);
  }
  if (existing) {
    existing->api_settings = requested.api_settings;
    existing->settings = requested.settings;
    requested = *existing;
  } else {
    requested.autostart = requested.has_fixed_ports = false;
    // The API's endpoints have no TCP ports. Clients reach them through the proxy.
    requested.pg_port = requested.http_port = 0;
    if (requested.api_settings.created_at == 0) {
      HELIUM_ASSIGN(std::tie(requested.pg_port, requested.http_port), choose_endpoint_ports(cluster));
    }
    requested.node = node_for_new_endpoint(cluster, requested);
  }
  return store_endpoint(cluster, requested, cluster.identity());
}

Status suspend_endpoint(state::Cluster& cluster, const Endpoint& endpoint, const Step& step) {
  const std::vector<Endpoint> running = running_among(cluster, {endpoint});
  // A quota must not wait for sync_catalog(), which the tenant can block with a lock in PostgreSQL.
  if (is_quota_suspension(step))
    (void)save_observed_catalog(cluster, endpoint);
  else if (endpoint.is_primary() && compute_state(cluster, endpoint) == ComputeState::kRunning)
    (void)sync_catalog(cluster, endpoint);
  // Ask the agent to suspend itself before stopping it by force. Unless it is busy, the agent then saves a copy of its
  // roles, with which the proxy can reject unauthenticated clients without waking the endpoint.
  if (find_compute(cluster, endpoint))
    (void)call_agent(cluster, endpoint, "POST", "/v1/sleep", "", std::chrono::seconds(5));
  const std::optional<pid_t> agent = find_compute(cluster, endpoint);
  const bool must_stay_stopped = is_quota_suspension(step) || endpoint.api_settings.is_disabled;
  const Status stopped =
      force_stop_computes(cluster, {endpoint}, must_stay_stopped ? NodeMayWake::kNo : NodeMayWake::kYes);
  HELIUM_ASSIGN(const state::WorkLock timeline_lock, state::lock_timeline(cluster, endpoint.timeline));
  // A primary that survives SIGKILL must commit nothing more. If it has a successor, that one's election was the fence.
  if (!stopped && endpoint.is_primary() && agent && find_compute(cluster, endpoint) == agent) {
    HELIUM_ASSIGN(const std::vector<RunningPrimary> successors, conflicting_primaries(cluster, endpoint));
    if (successors.empty()) HELIUM_TRY(fence_timeline(cluster, {endpoint.tenant, endpoint.timeline}));
  }
  HELIUM_TRY(stopped);
  if (!find_compute(cluster, endpoint)) {
    HELIUM_ASSIGN(const state::ClusterLock lock, cluster.take_lock());
    HELIUM_TRY(cluster.load(endpoint.tenant));
    HELIUM_TRY(clear_autostart(cluster, endpoint.name));
  }
  return check_stopped_cleanly(cluster, running);
}

// Returns the endpoints of a timeline or project, together with those that read the history timelines of its branch.
Result<std::vector<Endpoint>> endpoints_with_history(const state::Cluster& cluster, const TenantTimelineId& id) {
  HELIUM_ASSIGN(std::vector<Endpoint> endpoints, endpoints_on(cluster, id));
  const state::TimelineConfig* timeline = cluster.config.find_timeline(id);
  while (timeline && (timeline = state::predecessor_of(*cluster.config.find_tenant(id.tenant), *timeline))) {
    HELIUM_ASSIGN(std::vector<Endpoint> readers, endpoints_on(cluster, {id.tenant, timeline->id}));
    for (Endpoint& each : readers) endpoints.push_back(std::move(each));
  }
  return endpoints;
}

// Stops the point-in-time endpoints of a disabled primary's branch. Their clients were authenticated against that
// primary's roles, so their sessions must end too.
Status stop_point_in_time_endpoints(const state::Cluster& cluster, const Endpoint& disabled) {
  HELIUM_ASSIGN(std::vector<Endpoint> points, endpoints_with_history(cluster, {disabled.tenant, disabled.timeline}));
  std::erase_if(points, [](const Endpoint& each) { return !each.is_point_in_time; });
  return force_stop_computes(cluster, points);
}

// Returns the LSN that the agent reports: what a primary has committed, or what a standby has replayed.
Result<Lsn> reported_lsn(const state::Cluster& cluster, const Endpoint& endpoint) {
  HELIUM_ASSIGN(const std::string body, fetch_agent_status(cluster, endpoint));
  nlohmann::json status = try_parse_json(body);
  return parse_lsn(status.is_object() && status["lsn"].is_string() ? status["lsn"].get<std::string>() : "");
}

// Waits until the branch's running standbys have replayed what the primary has committed, because a standby refuses a
// new password until then. The wait is bounded, because a standby may be paused or delayed on purpose.
void wait_for_standbys(const state::Cluster& cluster, const Endpoint& primary) {
  constexpr Timeout kReplayTimeout = std::chrono::seconds(5), kReplayPoll{10};
  // The change is already committed, so a failed read only skips the wait.
  std::vector<Endpoint> standbys =
      endpoints_on(cluster, {primary.tenant, primary.timeline}).value_or(std::vector<Endpoint>());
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

Status perform_at_endpoint(state::Cluster& cluster, const TenantId& tenant, const Step& step) {
  HELIUM_ASSIGN(const std::optional<Endpoint> endpoint, unless_missing(find_endpoint(cluster, step.endpoint)));
  const bool exists = endpoint && endpoint->tenant == tenant;
  const bool stops = step.kind == StepKind::kSuspend || step.kind == StepKind::kRemoveEndpoint;
  if (stops && exists && endpoint->is_primary() && endpoint->api_settings.is_disabled)
    HELIUM_TRY(stop_point_in_time_endpoints(cluster, *endpoint));
  if (step.kind == StepKind::kSuspend) return exists ? suspend_endpoint(cluster, *endpoint, step) : Status();
  if (step.kind == StepKind::kRemoveEndpoint) return exists ? remove_endpoints(cluster, {*endpoint}) : Status();
  if (!exists) return fail(ErrorCode::kNotFound, fmt::format("endpoint '{}' no longer exists", step.endpoint));
  HELIUM_TRY(wake_endpoint(cluster, step.endpoint));
  if (step.kind == StepKind::kStart) return {};
  HELIUM_ASSIGN(const CatalogChange change, decode_change(step.input));
  // Reload the endpoint, because waking it may have changed its ports.
  HELIUM_ASSIGN(const Endpoint running, find_endpoint(cluster, step.endpoint));
  Status changed = sync_catalog(cluster, running, change);
  if (changed) wait_for_standbys(cluster, running);
  // kExists carries PostgreSQL's own message, so pass it to the API's caller in full. make_public() would hide a
  // message that seems to contain a path, and the name of a role or database can look like one.
  if (!changed && changed.error().code == ErrorCode::kExists)
    return fail(with_public_code(kObjectConflict, changed.error()));
  return make_public(std::move(changed));
}

// Performs a step of an `endpoint start`, `stop` or `restart` whose command was interrupted. Nobody waits for the step,
// so it must not undo what has happened to the endpoint since.
Status resume_process_command(state::Cluster& cluster, const Operation& operation, const Step& step) {
  constexpr state::UnixMillis kRestartLifetimeMs = 5 * 60 * 1000;
  const bool is_restart = operation.steps.size() > 1;
  const Result<Endpoint> endpoint = find_endpoint(cluster, step.endpoint);
  const bool exists = endpoint && endpoint->id() == operation.endpoint_id && endpoint->tenant == operation.tenant;
  const std::optional<pid_t> agent = exists ? find_compute(cluster, *endpoint) : std::nullopt;
  if (step.kind == StepKind::kSuspend) {
    if (!exists || (agent && std::to_string(*agent) != step.input)) return {};
    return is_restart ? force_stop_computes(cluster, {*endpoint}, NodeMayWake::kYes)
                      : suspend_endpoint(cluster, *endpoint, step);
  }
  if (agent) return {};
  if (exists && is_restart && state::unix_millis() - operation.created_at < kRestartLifetimeMs)
    return wake_unless_stopped_since(cluster, step.endpoint, operation);
  return fail(kNotAllowed, fmt::format("the start of endpoint '{}' was interrupted", step.endpoint));
}

// Deletes a whole tenant through shard 0, and then the files that other pageservers may have.
Status delete_tenant_data(const state::Cluster& cluster, const TenantId& id, Timeout timeout) {
  state::ClusterConfig config = cluster.config;
  state::TenantConfig* tenant = config.find_tenant(id);
  const std::string path = clients::tenant_path(id);
  // If an earlier deletion was interrupted during the tenant's migration to another pageserver, that migration can
  // never finish. So if the source pageserver no longer serves the tenant, treat the migration as finished, which
  // sends the deletion to the target pageserver. The target rejects it if another pageserver still owns the tenant.
  if (tenant != nullptr && tenant->shards[0].moving_to && !clients::call_pageserver(config, "GET", path + "/timeline"))
    tenant->shards[0].finish_move();
  const auto deleted = clients::call_pageserver(config, "DELETE", path, nullptr, timeout);
  if (!deleted && deleted.error().code != ErrorCode::kNotFound) return fail(deleted.error());
  if (tenant == nullptr) return {};
  clients::remove_deleted_shards(config, *tenant, 0);
  return {};
}

// Deletes the data of a timeline or a tenant at the pageserver.
Status delete_data(state::Cluster& cluster, const TenantTimelineId& id, Timeout timeout) {
  HELIUM_ASSIGN(const state::WorkLock lock,
                state::lock_timeline_list(cluster, id.tenant, state::WorkLock::Mode::kShared));
  HELIUM_TRY(cluster.refresh());
  if (!id.timeline.is_valid()) return delete_tenant_data(cluster, id.tenant, timeout);
  const auto deleted = clients::call_pageserver(cluster.config, "DELETE", clients::timeline_path(id), nullptr, timeout);
  return deleted || deleted.error().code == ErrorCode::kNotFound ? Status() : fail(deleted.error());
}

bool is_still_served(const state::ClusterConfig& config, const TenantTimelineId& id) {
  if (id.timeline.is_valid()) return clients::pageserver_timeline(config, id.tenant, id.timeline).has_value();
  return clients::call_pageserver(config, "GET", clients::tenant_path(id.tenant) + "/timeline").has_value();
}

// Deletes the data of a timeline or a tenant, and then the endpoints that it still has.
Status purge(state::Cluster& cluster, const TenantTimelineId& id, bool is_command) {
  // A restore from an earlier state would expect the data, so the backup must know of the purge first.
  HELIUM_TRY(backup::upload_state(cluster));
  if (Status deleted = delete_data(cluster, id, is_command ? clients::kBulkTimeout : clients::kCreateTimeout);
      !deleted) {
    // The pageserver also responds with "try again" when it refuses a deletion, for example during an import. A command
    // then gives up, because its user would not expect the branch to be deleted hours later.
    if (is_command && deleted.error().code == ErrorCode::kUnavailable && is_still_served(cluster.config, id))
      deleted.error().code = ErrorCode::kInvalid;
    return deleted;
  }
  const Result<std::vector<Endpoint>> endpoints = endpoints_on(cluster, id);
  Status removed = endpoints ? remove_endpoints(cluster, *endpoints) : fail(endpoints.error());
  if (removed && !id.timeline.is_valid() &&
      (cluster.config.store_encrypted || cluster.config.store_move.value_or(StoreMove()).is_target_encrypted))
    removed = cluster.state().put({backup::erasure_document(id.tenant)});
  // The data is gone, so the step must be retried whatever the error is.
  if (!removed && !is_retryable(removed.error())) removed.error().code = ErrorCode::kUnavailable;
  return removed;
}

Status set_shard_attached(state::Cluster& cluster, const ShardId& id, bool attached) {
  HELIUM_ASSIGN(const state::WorkLock placement, state::lock_placement(cluster, id));
  HELIUM_TRY(cluster.refresh());
  HELIUM_ASSIGN(const state::TenantConfig* tenant, clients::find_tenant(cluster.config, to_string(id.tenant)));
  HELIUM_TRY(check_not_moving(*tenant));
  if (!tenant->shard_map.lists(id)) return {};  // Its split has been canceled.
  if (attached) return clients::attach_shard(cluster, id, tenant->shards[id.number].pageserver);
  const auto done = clients::call_pageserver(cluster.config, "POST", clients::tenant_path(id) + "/detach", nullptr,
                                             clients::kBulkTimeout);
  return done || done.error().code == ErrorCode::kNotFound ? Status() : fail(done.error());
}

// Shard 0 is first in both directions, because its detach may need the others.
Status set_attached(state::Cluster& cluster, const TenantId& id, bool attached) {
  HELIUM_ASSIGN(const state::TenantConfig* tenant, clients::find_tenant(cluster.config, to_string(id)));
  for (const ShardId& shard : tenant->shard_ids()) HELIUM_TRY(set_shard_attached(cluster, shard, attached));
  return {};
}

Status promote(state::Cluster& cluster, const TenantTimelineId& id) {
  HELIUM_ASSIGN(const std::set<std::string> children, clients::promote_at_pageserver(cluster.config, id));
  return cluster.update(id.tenant, [&](state::ClusterConfig& config) -> Status {
    if (state::TenantConfig* tenant = config.find_tenant(id.tenant)) record_promotion(*tenant, id.timeline, children);
    return {};
  });
}

Status perform_plain_step(state::Cluster& cluster, const TenantTimelineId& id, const Step& step, bool is_command) {
  switch (step.kind) {
    case StepKind::kClose:
    case StepKind::kSwap: return {};
    case StepKind::kStopEndpoints: {
      HELIUM_ASSIGN(std::vector<Endpoint> endpoints, endpoints_on(cluster, id));
      std::erase_if(endpoints,
                    [](const Endpoint& each) { return each.mode == EndpointMode::kStatic && !each.is_point_in_time; });
      const Status stopped = force_stop_computes(cluster, endpoints);
      HELIUM_ASSIGN(const bool has_fenced, fence_remaining_primaries(cluster, id));
      return has_fenced ? Status() : stopped;
    }
    case StepKind::kRemoveEndpoints: {
      const Result<std::vector<Endpoint>> endpoints = endpoints_with_history(cluster, id);
      const Status removed = endpoints ? remove_endpoints(cluster, *endpoints) : fail(endpoints.error());
      HELIUM_TRY(fence_remaining_primaries(cluster, id));
      return removed;
    }
    case StepKind::kPurge: return purge(cluster, id, is_command);
    case StepKind::kAttach:
    case StepKind::kDetach: return set_attached(cluster, id.tenant, step.kind == StepKind::kAttach);
    case StepKind::kPromote: return promote(cluster, id);
    case StepKind::kConfigure:
      HELIUM_TRY(clients::call_pageserver(cluster.config, "PUT", clients::tenant_path(id.tenant) + "/config",
                                          try_parse_json(step.input)));
      return {};
    case StepKind::kPutEndpoint: {
      HELIUM_ASSIGN(Endpoint endpoint, state::decode_endpoint(step.input));
      HELIUM_TRY(register_requested(cluster, endpoint, is_command));
      return is_command || endpoint.api_settings.is_disabled ? Status() : send_suspend_timeout(cluster, endpoint);
    }
    default: return perform_at_endpoint(cluster, id.tenant, step);
  }
}

std::string recovery_id(const TenantTimelineId& id) {
  return id.timeline.is_valid() ? to_string(id.timeline) : "project " + to_string(id.tenant);
}

}  // namespace

Result<Lsn> perform_step(state::Cluster& cluster, const Operation& operation, const StepHandler& handler) {
  const Step& step = operation.steps.at(operation.next_step);
  const TenantTimelineId id{operation.tenant, step.timeline};
  maybe_crash("before", step.kind);
  if (failpoint_is_set(Failpoint::kOperationsFail)) return fail(ErrorCode::kUnavailable, "a failpoint is set");
  if (handler.before_each_step) HELIUM_TRY(handler.before_each_step(cluster, operation));
  if (step.kind == StepKind::kCreateTimeline || step.kind == StepKind::kCopySource)
    HELIUM_TRY(create_initial_shards(cluster, id.tenant));
  Result<Lsn> outcome;
  Status done;
  if (step.kind == StepKind::kCreateTimeline)
    outcome = clients::create_in_storage(cluster, id);
  else if (step.kind == StepKind::kUpgrade || step.kind == StepKind::kCopy || step.kind == StepKind::kCopySource)
    outcome =
        handler.perform ? handler.perform(cluster, operation) : fail(ErrorCode::kInternal, "the step has no handler");
  else if (operation.is_process_command())
    done = resume_process_command(cluster, operation, step);
  else
    done = perform_plain_step(cluster, id, step, operation.is_command);
  if (!done) outcome = fail(std::move(done).error());
  if (outcome) maybe_crash("after", step.kind);
  return operation.is_command ? outcome : diagnose_outage(cluster.config, id.tenant, std::move(outcome));
}

Step put_endpoint_step(const Endpoint& endpoint) {
  return {.kind = StepKind::kPutEndpoint, .endpoint = endpoint.name, .input = encode_endpoint(endpoint, {}, {}, {})};
}

Status save_endpoints_for_recovery(state::Cluster& cluster, const TenantTimelineId& id) {
  std::vector<std::string> registrations;
  HELIUM_ASSIGN(const std::vector<Endpoint> endpoints, endpoints_on(cluster, id));
  for (const Endpoint& endpoint : endpoints) {
    if (!state::is_rehearsal_id(endpoint.branch_id) && !state::serves_source(endpoint))
      registrations.push_back(put_endpoint_step(endpoint).input);
  }
  cluster.stage({state::kRemovedEndpointsKind, recovery_id(id), to_string(id.tenant), json_text(registrations)});
  return {};
}

Status recover_endpoints(state::Cluster& cluster, const TenantTimelineId& id, Operation& operation) {
  HELIUM_ASSIGN(const auto registrations,
                load_document<std::vector<std::string>>(cluster, state::kRemovedEndpointsKind, recovery_id(id)));
  for (const std::string& registration : registrations) {
    HELIUM_ASSIGN(const Endpoint endpoint, state::decode_endpoint(registration));
    if (!find_endpoint(cluster, endpoint.name)) operation.steps.push_back(put_endpoint_step(endpoint));
  }
  cluster.stage({state::kRemovedEndpointsKind, recovery_id(id)});
  return {};
}

}  // namespace helium::control
