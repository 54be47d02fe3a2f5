#include "node/endpoints/agents.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <signal.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include <cstdio>
#include <fstream>

#include "common/base/output.h"
#include "common/base/text/json.h"
#include "common/base/text/percent_encoding.h"
#include "common/io/durable_file.h"
#include "common/io/untrusted_file.h"
#include "common/process/ports.h"
#include "common/state/endpoint_file.h"
#include "common/state/names.h"
#include "common/wire/endpoint_sockets.h"
#include "common/wire/proxy_link.h"
#include "node/daemons/daemons.h"
#include "node/endpoints/frozen_records.h"

namespace helium::node {
namespace {

namespace fs = std::filesystem;
using nlohmann::json;

constexpr Timeout kEndpointStartTimeout = std::chrono::seconds(120);
constexpr const char* kFencedFile = "fenced";  // Written by compute_ctl when it is fenced.
std::string parse_agent_state(const std::string& body) {
  const json status = try_parse_json(body);
  if (!status.is_object() || !status.contains("status") || !status["status"].is_string()) return "";
  return status["status"].get<std::string>();
}

std::string parse_waiting_for(const std::string& body) {
  const json status = try_parse_json(body);
  const auto found = status.find("waiting_for");
  return found != status.end() && found->is_string() ? found->get<std::string>() : "";
}

Readiness compute_readiness(const std::string& body) {
  const std::string state_name = parse_agent_state(body);
  if (state_name == "running") return Readiness::kReady;
  return state_name == "failed" ? Readiness::kFailed : Readiness::kNotYet;
}

// Returns the processes that hold an flock() on a file with this inode number, on any file system. Source: proc(5).
std::vector<pid_t> lock_holders(ino_t inode) {
  std::vector<pid_t> holders;
  std::ifstream locks("/proc/locks");
  for (std::string line; std::getline(locks, line);) {
    pid_t pid = 0;
    uintmax_t locked = 0;
    if (std::sscanf(line.c_str(), "%*d: FLOCK %*s %*s %d %*x:%*x:%ju", &pid, &locked) == 2 && locked == inode)
      holders.push_back(pid);
  }
  return holders;
}

}  // namespace

Status write_registration(const state::ClusterDir& cluster, const std::string& name, const std::string& content) {
  const fs::path file = cluster.endpoint_files(name).dir / "endpoint.json";
  if (read_registration(cluster, file) == content) return {};
  HELIUM_TRY(make_dirs(file.parent_path()));
  return write_durable(file, as_bytes(content));
}

std::string direct_uri(const state::ClusterDir& cluster, const state::Endpoint& endpoint, const std::string& user,
                       const std::string& database) {
  if (endpoint.pg_port != 0)
    return fmt::format("postgresql://{}@{}/{}", user, state::postgres_address(cluster, endpoint), database);
  const process::DaemonFiles files = cluster.endpoint_files(endpoint.name);
  fs::path dir = files.dir / wire::kSocketDir;
  // If the path is too long for a socket address, use a short one that is valid while this agent runs.
  if ((dir / wire::postgres_socket(wire::kSocketOnlyPort)).native().size() >= sizeof(sockaddr_un::sun_path)) {
    if (const std::optional<pid_t> pid = process::running_pid(files.pid_file))
      dir = fmt::format("/proc/{}/cwd/{}", *pid, wire::kSocketDir);
  }
  return fmt::format("postgresql://{}@{}:{}/{}", user, percent_encode(dir.native()), wire::kSocketOnlyPort, database);
}

std::optional<pid_t> find_local_agent(const state::ClusterDir& cluster, const state::Endpoint& endpoint) {
  const process::DaemonFiles files = cluster.endpoint_files(endpoint.name);
  if (endpoint.http_port != 0) return process::find_daemon("compute_ctl", files, endpoint.http_port);
  if (const std::optional<pid_t> pid = process::running_pid(files.pid_file)) return pid;
  // The pid file may have been lost. An agent removes its socket when it exits, unless it is killed.
  struct stat file{};
  if (::lstat((files.dir / wire::kAgentHttpSocket).c_str(), &file) != 0 ||
      ::lstat((files.dir / "compute_ctl.lock").c_str(), &file) != 0)
    return std::nullopt;
  for (const pid_t holder : lock_holders(file.st_ino)) {
    if (const std::optional<pid_t> pid = process::adopt_if_daemon(agent_program(endpoint), files, holder)) return pid;
  }
  return std::nullopt;
}

Result<http::Response> call_local_agent(const state::ClusterDir& cluster, const state::Endpoint& endpoint,
                                        std::string_view method, const std::string& path, const std::string& body,
                                        Timeout timeout) {
  std::optional<state::WorkLock> stays_thawed;
  if (is_frozen(cluster, endpoint.name)) {
    if (method == "GET") return fail(ErrorCode::kUnavailable, "the endpoint is suspended");
    // A frozen agent must get changes too, because even its stop needs the pageserver's address.
    HELIUM_ASSIGN(state::WorkLock lock, lock_freezer(cluster, endpoint.name));
    stays_thawed.emplace(std::move(lock));
    thaw_processes(cluster, endpoint.name);
  }
  HELIUM_ASSIGN(const auth::ClientToken token, agent_credentials(cluster, endpoint.name));
  Result<http::Response> response =
      http::request(token, state::agent_address(cluster, endpoint), method, path, body, timeout);
  // A hostile tenant could otherwise repeat changes to keep running without being charged.
  if (stays_thawed && cluster.config.isolation.enabled && is_frozen(cluster, endpoint.name))
    signal_agent(cluster, endpoint.name, SIGTERM);
  return response;
}

Result<std::string> fetch_local_status(const state::ClusterDir& cluster, const state::Endpoint& endpoint) {
  constexpr std::chrono::seconds kTimeout{2};
  if (is_frozen(cluster, endpoint.name)) return fail(ErrorCode::kUnavailable, "the endpoint is suspended");
  return http::expect_ok(http::request(state::agent_address(cluster, endpoint), "GET", "/v1/status", "", kTimeout));
}

state::ComputeState local_state(const state::ClusterDir& cluster, const state::Endpoint& endpoint) {
  if (is_paused(cluster, endpoint.name)) return state::ComputeState::kStopped;
  if (!find_local_agent(cluster, endpoint)) {
    std::error_code ignored;
    return fs::exists(cluster.endpoint_files(endpoint.name).dir / kFencedFile, ignored) ? state::ComputeState::kFenced
                                                                                        : state::ComputeState::kStopped;
  }
  const Result<std::string> body = fetch_local_status(cluster, endpoint);
  // A timeout means that the agent hangs. Any other error is taken to mean that it has just started and has not opened
  // its HTTP port yet.
  if (!body)
    return body.error().code == ErrorCode::kTimeout ? state::ComputeState::kUnresponsive
                                                    : state::ComputeState::kStarting;
  const std::string state_name = parse_agent_state(*body);
  if (state_name == "running") return state::ComputeState::kRunning;
  if (state_name == "stopping") return state::ComputeState::kStopping;
  if (state_name == "failed") return state::ComputeState::kFailed;
  return state::ComputeState::kStarting;
}

std::string describe_local_state(const state::ClusterDir& cluster, const state::Endpoint& endpoint,
                                 state::ComputeState state) {
  const fs::path dir = cluster.endpoint_files(endpoint.name).dir;
  if (state == state::ComputeState::kStopped && is_paused(cluster, endpoint.name)) return kFrozenState;
  if (state == state::ComputeState::kStopped && !endpoint.api_settings.is_disabled &&
      wire::find_in_roles_copy(read_endpoint_file(dir / wire::kRolesCopy, wire::kRolesCopyBytes),
                               to_string(endpoint.timeline), ""))
    return "asleep";
  if (state != state::ComputeState::kFenced) return std::string(to_string(state));
  const std::string successor = read_endpoint_file(dir / kTakeoverFile, 1024);
  return state::check_name("endpoint", successor) ? fmt::format("fenced by {}", successor)
                                                  : std::string(to_string(state));
}

void record_takeover(const state::ClusterDir& cluster, const state::Endpoint& primary, const std::string& successor) {
  if (!state::is_local(cluster.config, primary)) return;
  const fs::path file = cluster.endpoint_files(primary.name).dir / kTakeoverFile;
  if (!write_durable(file, as_bytes(successor)))
    print_line("warning: could not record which endpoint took over from '{}'", primary.name);
}

bool has_taken_over(const state::ClusterDir& cluster, const state::Endpoint& endpoint) {
  std::error_code ignored;
  return fs::exists(cluster.endpoint_files(endpoint.name).dir / kElectedFile, ignored);
}

Status wait_for_local_agent(const state::ClusterDir& cluster, const state::Endpoint& endpoint,
                            const LaunchedCompute& compute) {
  return wait_until_ready("endpoint " + endpoint.name, compute.pid, state::agent_address(cluster, endpoint),
                          cluster.endpoint_files(endpoint.name), compute.log_offset, kEndpointStartTimeout,
                          compute_readiness, parse_waiting_for, compute.ready_pipe,
                          /*is_interruptible=*/bool(compute.cancel_pipe));
}

auth::Claims compute_claims(const state::Endpoint& endpoint, uint64_t start_number, state::NodeId node) {
  return {.role = endpoint.may_write_wal() ? auth::Role::kCompute : auth::Role::kReader,
          .number = start_number,
          .timeline = {endpoint.tenant, endpoint.timeline},
          .node = node};
}

Result<auth::ClientToken> agent_credentials(const state::ClusterDir& cluster, const std::string& name) {
  if (!cluster.config.auth) return auth::ClientToken();
  struct stat dir{};
  if (::stat(cluster.endpoint_files(name).dir.c_str(), &dir) != 0)
    return fail_errno("stat the endpoint's directory", errno);
  std::optional<auth::Keyring> keys;  // A node without the role control has none.
  if (cluster.config.runs_role(state::NodeRole::kControl)) {
    HELIUM_ASSIGN(keys, state::read_keys(cluster));
  }
  const std::filesystem::path file = state::credentials_file(cluster, compute_credentials_name(name));
  if (keys && ::access(file.c_str(), F_OK) != 0) {  // Signing the same claims again gives the token that the agent has.
    HELIUM_ASSIGN(const SavedAssignment saved, read_saved_assignment(cluster, name));
    if (!saved.is_ended)
      HELIUM_TRY(keys->issue(compute_credentials_name(name),
                             compute_claims(saved_endpoint(cluster, name, saved.registration), saved.start_number)));
  }
  const Result<auth::Credentials> credentials = auth::decode_credentials(read_text_file(file).value_or(""));
  if (!credentials)
    return fail(ErrorCode::kUnavailable, fmt::format("endpoint '{}' has no credentials", name),
                fmt::format("Run 'helium endpoint restart {}'.", name));
  // Only the endpoint's own sandbox can create a socket in its directory, and its user changes with each start.
  if (cluster.config.isolation.enabled) return auth::ClientToken{credentials->token, std::nullopt};
  return auth::ClientToken{credentials->token, dir.st_uid};
}

Result<std::string> read_registration(const state::ClusterDir& cluster, const std::filesystem::path& path) {
  constexpr size_t kRegistrationBytesMax = 1 << 20;
  if (!cluster.config.auth) return read_untrusted_file(path, kRegistrationBytesMax);
  HELIUM_ASSIGN(const Fd file, open_untrusted_file(path, O_RDONLY));
  struct stat status{}, dir{};
  if (::fstat(file.get(), &status) != 0 || ::stat(cluster.dir().c_str(), &dir) != 0)
    return fail_errno("stat endpoint.json", errno);
  if (status.st_uid != dir.st_uid && status.st_uid != ::geteuid())
    return fail(ErrorCode::kInvalid,
                fmt::format("another user has written '{}', so it cannot be trusted", path.string()),
                "Remove its directory and create the endpoint again.");
  return read_untrusted_file(file, kRegistrationBytesMax);
}

}  // namespace helium::node
