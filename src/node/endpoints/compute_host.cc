#include "node/endpoints/compute_host.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <signal.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <map>
#include <thread>
#include <utility>

#include "common/base/pg_version.h"
#include "common/base/text/json.h"
#include "common/io/durable_file.h"
#include "common/io/pg_platform.h"
#include "common/io/untrusted_file.h"
#include "common/state/names.h"
#include "common/state/postgres_builds.h"
#include "common/state/work_lock.h"
#include "common/wire/proxy_link.h"
#include "node/endpoints/freezer.h"
#include "node/endpoints/frozen_records.h"
#include "node/endpoints/isolation.h"
#include "node/endpoints/launch_markers.h"
#include "node/endpoints/launcher.h"
#include "node/endpoints/local_limits.h"
#include "node/endpoints/old_primaries.h"
#include "node/endpoints/saved_assignments.h"
#include "node/endpoints/settings_file.h"
#include "common/wire/agent_heartbeat.h"

namespace helium::node {

namespace {

namespace fs = std::filesystem;

constexpr Timeout kAgentExitTimeout = std::chrono::seconds(3);
constexpr Timeout kReadyWaitMax = std::chrono::seconds(2);
constexpr Timeout kNodeWakeTimeout = std::chrono::seconds(25);

// Replaces the fields of endpoint.json that describe the machine.
Result<std::string> adapt_registration(const state::ClusterDir& cluster, const std::string& registration) {
  HELIUM_ASSIGN(const state::Endpoint endpoint, state::decode_endpoint(registration));
  HELIUM_ASSIGN(const fs::path bin_dir, state::select_postgres(cluster, endpoint.pg_version));
  nlohmann::json adapted = parse_json(registration);
  adapted.update({{"pg_bin_dir", bin_dir.string()},
                  {"host", state::endpoint_host(cluster.config)},
                  {"cluster_id", cluster.identity().id},
                  {"cluster_folder", cluster.identity().dir}});
  return adapted.dump(2, ' ', false, nlohmann::json::error_handler_t::replace) + "\n";
}

std::atomic<uint64_t> unordered_kills = 0;

Status kill_compute(const state::ClusterDir& cluster, const state::Endpoint& endpoint) {
  const fs::path pid_file = cluster.endpoint_files(endpoint.name).pid_file;
  if (!find_local_agent(cluster, endpoint)) return {};
  signal_agent(cluster, endpoint.name, SIGINT);
  if (process::wait_until_stopped(pid_file, kAgentExitTimeout)) return {};
  kill_postgres_of(cluster, endpoint);
  process::signal_daemon(pid_file, SIGKILL);
  if (process::wait_until_stopped(pid_file, kAgentExitTimeout)) return {};
  return fail(ErrorCode::kTimeout, fmt::format("endpoint '{}' did not exit after SIGKILL", endpoint.name));
}

Status remove_roles_copy(const fs::path& dir) {
  return ::unlink((dir / wire::kRolesCopy).c_str()) == 0 ? sync_dir(dir) : Status();
}

LaunchedCompute running_agent(const state::ClusterDir& cluster, const std::string& name, pid_t pid) {
  const uintmax_t log_offset = process::log_offset_of_running_daemon(cluster.endpoint_files(name));
  return {.pid = pid, .log_offset = log_offset, .cancel_pipe = {}, .ready_pipe = {}};
}

Result<LaunchedCompute> launch_saved(const state::ClusterDir& cluster, const state::Endpoint& endpoint,
                                     const std::string& registration, bool takes_over, std::vector<std::string> flags) {
  free_space_for_launch(cluster, endpoint);
  HELIUM_TRY(remove_roles_copy(cluster.endpoint_files(endpoint.name).dir));
  HELIUM_ASSIGN(const std::string adapted, adapt_registration(cluster, registration));
  HELIUM_TRY(write_registration(cluster, endpoint.name, adapted));
  if (cluster.config.auth)
    flags.insert(flags.end(),
                 {"--credentials", state::credentials_file(cluster, compute_credentials_name(endpoint.name)).string()});
  Result<LaunchedCompute> launched = spawn_agent(cluster, endpoint, takes_over, flags);
  add_launch_marker(cluster, endpoint.name);
  return launched;
}

// The caches can have many gigabytes, so delete_removed_endpoints() deletes them later.
Status discard_endpoint_dir(const state::ClusterDir& cluster, const ComputeOrder& order) {
  const fs::path dir = cluster.endpoint_files(order.name).dir;
  const fs::path moved = removed_endpoints_dir(cluster) / fmt::format("{}.{}", order.name, order.start_number);
  const bool has_destination = make_dirs(removed_endpoints_dir(cluster)).has_value();
  unmount_sandbox(dir);
  if (::rename(dir.c_str(), moved.c_str()) != 0) {
    if (errno == ENOENT && has_destination) return {};
    std::error_code error;
    fs::remove_all(dir, error);
    if (error) return fail_errno("remove the endpoint's directory", error.value());
  }
  return sync_dir(cluster.endpoints_dir());
}

Status save_ordered_credentials(const state::ClusterDir& cluster, const ComputeOrder& order) {
  if (!cluster.config.auth) return {};
  HELIUM_ASSIGN(const auth::Credentials credentials, auth::decode_credentials(order.credentials));
  return save_compute_credentials(cluster, order.name, credentials);
}

// Returns false if an endpoint has been deleted, and another one has been created under its name.
bool is_same_endpoint(const state::Endpoint& earlier, const state::Endpoint& later) {
  return earlier.tenant == later.tenant && earlier.api_settings.created_at == later.api_settings.created_at &&
         (earlier.branch_id == later.branch_id || earlier.api_settings.created_at != 0);
}

// Works like resume_or_stop(). The caller holds the lock of the assignment, which has not ended.
Result<bool> resume_saved(const state::ClusterDir& cluster, const std::string& name, const SavedAssignment& saved) {
  HELIUM_ASSIGN(const std::string adapted, adapt_registration(cluster, saved.registration));
  return resume_or_stop(cluster, saved_endpoint(cluster, name, saved.registration), adapted);
}

// Returns the fields of a registration that the leader sends to a running agent.
nlohmann::json live_fields(const std::string& registration) {
  nlohmann::json all = try_parse_json(registration);
  return all.is_object() ? nlohmann::json{all["shard_routes"], all["suspend_timeout_seconds"]} : nullptr;
}

// Observes one endpoint, and performs its steps. The caller holds the lock of its assignment.
struct EndpointHost {
  const state::ClusterDir& cluster;
  const ComputeOrder& order;
  const SavedAssignment saved;  // As before the steps, like `endpoint` and `agent`.
  const bool takes_over = false;
  const state::Endpoint endpoint = saved_endpoint(cluster, order.name, saved.registration);
  const std::optional<pid_t> agent = find_local_agent(cluster, endpoint);
  std::optional<LaunchedCompute> launched{};
  bool is_thawed = false;

  Status perform(const Result<EndpointSteps>& steps) {
    if (!steps) return fail(steps.error());
    for (const EndpointStep& step : *steps) HELIUM_TRY(perform(step));
    return {};
  }

  Status perform(const EndpointStep& step) {
    const std::string& name = order.name;
    using enum EndpointStep::Kind;
    switch (step.kind) {
      case kSave:
        if (save_assignment(cluster, name, step.saved)) break;
        delete_removed_endpoints(cluster);  // The disk may be full.
        return save_assignment(cluster, name, step.saved);
      case kSaveIfPossible: (void)save_assignment(cluster, name, step.saved); break;
      case kSaveCredentials: return save_ordered_credentials(cluster, order);
      case kRestoreSettings: return restore_system_settings(cluster, name, order.system_settings);
      case kSignal: signal_agent(cluster, name, order.is_immediate ? SIGINT : SIGTERM); break;
      case kKill: return kill_compute(cluster, endpoint);
      case kRemoveRoles: return remove_roles_copy(cluster.endpoint_files(name).dir);
      case kDiscardFiles: return discard_endpoint_dir(cluster, order);
      case kRemoveCredentials:
        ::unlink(state::credentials_file(cluster, compute_credentials_name(name)).c_str());
        break;
      case kThaw: {
        HELIUM_ASSIGN(is_thawed, resume_saved(cluster, name, step.saved));
        break;
      }
      case kLaunch: {
        const std::string& registration = step.saved.registration;
        HELIUM_ASSIGN(launched, launch_saved(cluster, saved_endpoint(cluster, name, registration), registration,
                                             takes_over, order.flags));
        break;
      }
    }
    return {};
  }

  // Call it once, after a start or a wake has succeeded.
  LaunchedCompute take_compute() {
    return launched ? std::move(*launched) : running_agent(cluster, order.name, agent.value());
  }
};

// Executes the orders that change an existing assignment.
Result<ComputeReply> change_assignment(const state::ClusterDir& cluster, const ComputeOrder& order) {
  HELIUM_ASSIGN(const state::WorkLock lock, lock_saved_assignment(cluster, order.name));
  HELIUM_ASSIGN(const SavedAssignment saved, read_saved_assignment(cluster, order.name));
  EndpointHost host{cluster, order, saved};
  HELIUM_TRY(host.perform(plan_order({saved, host.agent.has_value()}, order)));
  if (order.action == ComputeAction::kStop) return ComputeReply{.pid = host.agent.value_or(0)};
  if (order.action == ComputeAction::kEnd || saved.is_ended) return ComputeReply();
  if (order.action == ComputeAction::kThaw)
    return ComputeReply{.state = std::string(
                            to_string(host.is_thawed ? state::ComputeState::kRunning : state::ComputeState::kStopped))};
  // A request would thaw a frozen agent, so the leader gets its pid only if there is something to send.
  const bool stays_frozen =
      is_paused(cluster, order.name) && live_fields(saved.registration) == live_fields(order.registration);
  return ComputeReply{.pid = stays_frozen ? 0 : host.agent.value_or(0)};
}

// Returns kRunning, or kStarting after `timeout`. If the start fails, the error has the end of the agent's log.
Result<state::ComputeState> wait_until_ready_for(const state::ClusterDir& cluster, const state::Endpoint& endpoint,
                                                 const LaunchedCompute& launched, Timeout timeout) {
  // Each check is a request to the agent, so the interval grows when many endpoints start at once.
  const auto begin = std::chrono::steady_clock::now(), deadline = begin + timeout;
  for (;; std::this_thread::sleep_for(Timeout(5) + (std::chrono::steady_clock::now() - begin) / 40)) {
    const state::ComputeState state = local_state(cluster, endpoint);
    if (state == state::ComputeState::kRunning) return state;
    // A frozen compute would never become ready. The leader starts the endpoint again after this stop.
    if (is_paused(cluster, endpoint.name)) signal_agent(cluster, endpoint.name, SIGTERM);
    if (state == state::ComputeState::kFailed || process::has_exited(launched.pid)) {
      HELIUM_TRY(wait_for_local_agent(cluster, endpoint, launched));
      return state::ComputeState::kRunning;
    }
    if (std::chrono::steady_clock::now() >= deadline) return state::ComputeState::kStarting;
  }
}

Result<ComputeReply> read_file_for_order(const state::ClusterDir& cluster, const ComputeOrder& order) {
  if (order.path.empty() || order.path.contains('/')) return fail(ErrorCode::kInvalid, "invalid file name");
  HELIUM_ASSIGN(const Fd file, open_untrusted_file(cluster.endpoint_files(order.name).dir / order.path, O_RDONLY));
  struct stat status{};
  if (::fstat(file.get(), &status) != 0) return fail_errno("stat a file of the endpoint", errno);
  // PostgreSQL's user can set any time, and a huge one would overflow.
  const int64_t seconds = std::clamp<int64_t>(status.st_mtim.tv_sec, 0, int64_t{1} << 40);
  return ComputeReply{.file_bytes = static_cast<uint64_t>(status.st_size),
                      .written_ms = seconds * 1000 + status.st_mtim.tv_nsec / 1'000'000,
                      .data = seconds < order.written_since ? "" : read_file_tail(file, order.max_bytes)};
}

std::map<int, std::string> describe_pg_platforms(const state::ClusterDir& cluster) {
  // A description needs the whole program to be read, so it is kept until that file changes.
  static Mutex mutex;
  static std::map<std::pair<fs::path, fs::file_time_type>, std::string> known;
  const MutexLock lock(mutex);
  std::map<int, std::string> platforms;
  for (int version = kOldestPgVersion; version <= kNewestPgVersion; ++version) {
    const Result<fs::path> bin_dir = state::find_postgres(cluster, version);
    if (!bin_dir) continue;
    std::error_code ignored;
    std::string& text = known[{*bin_dir, fs::last_write_time(*bin_dir / "postgres", ignored)}];
    if (text.empty()) text = describe_pg_platform(*bin_dir, version).value_or("");
    if (!text.empty()) platforms[version] = text;
  }
  return platforms;
}

ComputeReply list_saved_assignments(const state::ClusterDir& cluster, bool is_complete) {
  static const std::string kProcess = hex(random_id_bytes());
  ComputeReply reply{.instance = fmt::format("{}.{}", kProcess, unordered_kills.load())};
  for (const std::string& name : is_complete ? saved_assignment_names(cluster) : list_launch_markers(cluster)) {
    const process::DaemonFiles files = cluster.endpoint_files(name);
    const bool is_running = process::running_pid(files.pid_file) && !is_frozen(cluster, name);
    if (!is_running && !is_complete) continue;
    if (is_running && is_complete) add_launch_marker(cluster, name);  // A leader may have died during the launch.
    const Result<SavedAssignment> saved = read_saved_assignment(cluster, name);
    if (!saved || saved->registration.empty()) continue;
    const Result<auth::Credentials> credentials = read_compute_credentials(cluster, name);
    struct stat settings{};
    ::lstat((files.dir / "postgresql.auto.conf").c_str(), &settings);
    reply.computes.push_back({name, saved->start_number, is_running, saved->is_ended,
                              credentials ? auth::token_digest(credentials->token) : "",
                              (settings.st_mtim.tv_sec & UINT32_MAX) * 1'000'000'000 + settings.st_mtim.tv_nsec,
                              !is_running && must_resume_subscriptions(cluster, name)});
  }
  constexpr uint64_t kListsPerPlatforms = 60;
  static std::atomic<uint64_t> lists = 0;
  if (++lists % kListsPerPlatforms == 0 || is_complete) reply.platforms = describe_pg_platforms(cluster);
  return reply;
}

}  // namespace

Result<LaunchedCompute> start_assigned_compute(const state::ClusterDir& cluster, const ComputeOrder& order,
                                               bool takes_over) {
  HELIUM_ASSIGN(const state::WorkLock lock, lock_saved_assignment(cluster, order.name));
  HELIUM_ASSIGN(const SavedAssignment saved, read_saved_assignment(cluster, order.name));
  EndpointHost host{cluster, order, saved, takes_over};
  ObservedEndpoint observed{saved, host.agent.has_value()};
  observed.has_foreign_files =
      !saved.registration.empty() &&
      !is_same_endpoint(host.endpoint, saved_endpoint(cluster, order.name, order.registration));
  HELIUM_TRY(host.perform(plan_order(observed, order)));
  return host.take_compute();
}

Result<ComputeReply> execute_compute_order(const state::ClusterDir& cluster, const ComputeOrder& order) {
  if (order.needs_sandbox && !cluster.config.isolation.enabled)
    return fail(ErrorCode::kUnavailable, "the endpoint's node has not turned on sandboxes yet", "Try again.");
  using enum ComputeAction;
  if (order.action == kList) return without_known_computes(list_saved_assignments(cluster, order.is_complete), order);
  if (order.action == kMeasure) {
    HELIUM_ASSIGN(const limits::MachineLoad load, measure_own_machine(cluster));
    return ComputeReply{.data = encode_machine_load(load)};
  }
  HELIUM_TRY(state::check_name("endpoint", order.name));
  if (order.action == kRead) return read_file_for_order(cluster, order);
  HELIUM_ASSIGN(const SavedAssignment saved, read_saved_assignment(cluster, order.name));
  const state::Endpoint endpoint = saved_endpoint(cluster, order.name, saved.registration);
  switch (order.action) {
    case kStart: {
      HELIUM_ASSIGN(const LaunchedCompute launched, start_assigned_compute(cluster, order, /*takes_over=*/false));
      return ComputeReply{.pid = launched.pid, .log_offset = launched.log_offset};
    }
    case kUpdate:
    case kThaw:
    case kStop:
    case kEnd: return change_assignment(cluster, order);
    case kWait: {
      LaunchedCompute launched = running_agent(cluster, order.name, static_cast<pid_t>(order.pid));
      launched.log_offset = order.log_offset;
      HELIUM_ASSIGN(const state::ComputeState state, wait_until_ready_for(cluster, endpoint, launched, kReadyWaitMax));
      return ComputeReply{.state = std::string(to_string(state))};
    }
    case kFind: return ComputeReply{.pid = find_local_agent(cluster, endpoint).value_or(0)};
    case kState: {
      const state::ComputeState state = local_state(cluster, endpoint);
      return ComputeReply{.state = std::string(to_string(state)),
                          .data = describe_local_state(cluster, endpoint, state)};
    }
    case kCall: {
      HELIUM_ASSIGN(http::Response response, call_local_agent(cluster, endpoint, order.method, order.path, order.body,
                                                              Timeout(order.timeout_ms)));
      return ComputeReply{.status = response.status, .data = std::move(response.body)};
    }
    default:
      return fail(ErrorCode::kUnsupportedVersion, "the node does not know this order", "Upgrade Helium on that node.");
  }
}

void report_unordered_exit() { ++unordered_kills; }

bool must_resume_subscriptions(const state::ClusterDir& cluster, const std::string& name) {
  const fs::path dir = cluster.endpoint_files(name).dir;
  return ::access((dir / wire::kSubscriberFile).c_str(), F_OK) == 0 &&
         ::access((dir / wire::kRolesCopy).c_str(), F_OK) != 0;
}

Status wake_assigned_compute(const state::ClusterDir& cluster, const std::string& name) {
  state::Endpoint endpoint;
  LaunchedCompute launched;
  bool has_launched = false;
  {
    HELIUM_ASSIGN(const state::WorkLock launches, state::lock_launches(cluster, state::WorkLock::Mode::kShared));
    HELIUM_ASSIGN(const state::WorkLock lock, lock_saved_assignment(cluster, name));
    HELIUM_ASSIGN(const SavedAssignment saved, read_saved_assignment(cluster, name));
    HELIUM_TRY(plan_wake({saved}, name));  // An ended assignment must not be thawed either.
    endpoint = saved_endpoint(cluster, name, saved.registration);
    HELIUM_ASSIGN(const bool is_resumed, resume_saved(cluster, name, saved));
    if (is_resumed) return {};
    if (const state::ComputeState state = local_state(cluster, endpoint);
        state == state::ComputeState::kStopping || state == state::ComputeState::kFailed)
      process::wait_until_stopped(cluster.endpoint_files(name).pid_file, kAgentExitTimeout);
    const ComputeOrder order{.name = name};
    EndpointHost host{cluster, order, saved};
    ObservedEndpoint observed{saved, host.agent.has_value()};
    if (!host.agent) {
      observed.has_other_primary = local_state(cluster, endpoint) == state::ComputeState::kFenced ||
                                   (endpoint.is_primary() && is_primary_lock_held(cluster, endpoint.timeline));
      HELIUM_TRY(update_compute_trust(cluster, name));
    }
    HELIUM_TRY(host.perform(plan_wake(observed, name)));
    has_launched = host.launched.has_value();
    launched = host.take_compute();
  }
  HELIUM_ASSIGN(const state::ComputeState state, wait_until_ready_for(cluster, endpoint, launched, kNodeWakeTimeout));
  if (state == state::ComputeState::kRunning) return {};
  // The saved addresses or the token may be outdated. The agent must not block a start by the control plane.
  if (has_launched && find_local_agent(cluster, endpoint) == launched.pid) HELIUM_TRY(kill_compute(cluster, endpoint));
  return fail(ErrorCode::kTimeout, fmt::format("timed out waiting for endpoint '{}' to start", name));
}

}  // namespace helium::node
