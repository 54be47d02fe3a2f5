#include "control/core/computes/node_calls.h"

#include <fmt/format.h>
#include <signal.h>

#include <future>
#include <memory>
#include <thread>
#include <tuple>

#include "common/base/text/json.h"
#include "common/base/threads/blocking_check.h"
#include "common/base/threads/mutex.h"
#include "common/base/threads/thread.h"
#include "common/http/client.h"
#include "control/core/computes/assignments.h"
#include "control/store/endpoint_records.h"
#include "control/store/etcd/replica.h"
#include "node/daemons/front.h"
#include "node/daemons/node_messages.h"
#include "node/endpoints/compute_host.h"
#include "node/endpoints/frozen_records.h"
#include <csignal>
#include "node/endpoints/hung_agents.h"
#include "node/endpoints/freezer.h"

namespace helium::control {
namespace {

constexpr Timeout kRemoteStartTimeout = std::chrono::seconds(120);
constexpr Timeout kRemoteExitPoll{20}, kNodeHealthPoll{100};

// Remembers the nodes at which an order has just timed out. Further orders then fail at once, so that a command does
// not wait for one timeout after another.
class SilentNodes {
 public:
  void record(state::NodeId node, bool has_responded) {
    const MutexLock lock(mutex_);
    until_[node] = has_responded ? Clock::time_point() : Clock::now() + std::chrono::seconds(1);
  }
  bool contains(state::NodeId node) {
    const MutexLock lock(mutex_);
    return until_[node] > Clock::now();
  }

 private:
  using Clock = std::chrono::steady_clock;
  Mutex mutex_;
  std::map<state::NodeId, Clock::time_point> until_ GUARDED_BY(mutex_);
} silent_nodes;

Error node_outage(const state::NodeConfig& node, std::string detail) {
  return {ErrorCode::kUnavailable, fmt::format("node '{}' does not respond", node.name), std::move(detail),
          "Try again later."};
}

Result<node::ComputeReply> post_compute_order(const state::NodeConfig& node, const HostPort& address,
                                              const node::ComputeOrder& order, Timeout timeout) {
  const Result<std::string> body = http::expect_ok(http::post_as_operator(
      address, node::kComputeOrderPath, node::encode_message(order), timeout, http::ConnectionUse::kMayReuse));
  silent_nodes.record(node.id, body || body.error().code != ErrorCode::kTimeout);
  if (!body) return fail(node_outage(node, body.error().description()));
  return node::decode_compute_reply(*body);
}

node::ComputeOrder with_epoch(const state::ClusterDir& cluster, node::ComputeOrder order) {
  if (const int64_t epoch = state::etcd::shared_epoch(cluster.dir()); epoch != 0) order.epoch = epoch;
  return order;
}

bool is_declared_down(const state::Cluster& cluster, state::NodeId node) {
  return load_compute_nodes(cluster)[node].is_down;
}

// Returns the node to which the endpoint is assigned now. The caller's copy of the endpoint may be from before a move.
state::NodeId current_node(const state::Cluster& cluster, const Endpoint& endpoint) {
  const std::optional<Assignment> assignment = load_assignment(cluster, endpoint.name).value_or(std::nullopt);
  return assignment ? assignment->node : node_of(cluster.config, endpoint);
}

using nlohmann::json;

}  // namespace

Result<node::ComputeReply> send_compute_order(const state::Cluster& cluster, state::NodeId id,
                                              const node::ComputeOrder& order, Timeout timeout) {
  if (id == cluster.config.own_node) return node::execute_compute_order(cluster, order);
  const state::NodeConfig* const node = cluster.config.find_node(id);
  if (node == nullptr) return fail(ErrorCode::kUnavailable, "the endpoint's node has been removed", "Try again later.");
  if (NoBlockingScope::is_active() || silent_nodes.contains(id) || is_declared_down(cluster, id))
    return fail(node_outage(*node, ""));
  // The caller may hold the locks that the endpoint's failover needs, so it must not wait for the whole timeout.
  const auto promise = std::make_shared<std::promise<Result<node::ComputeReply>>>();
  std::future<Result<node::ComputeReply>> reply = promise->get_future();
  const auto post = [promise, target = *node, address = node::node_agent_address(cluster, *node),
                     order = with_epoch(cluster, order),
                     timeout] { promise->set_value(post_compute_order(target, address, order, timeout)); };
  HELIUM_ASSIGN(std::thread thread, start_thread(post));
  thread.detach();
  while (reply.wait_for(kNodeHealthPoll) != std::future_status::ready) {
    if (is_declared_down(cluster, id)) return fail(node_outage(*node, ""));
  }
  return reply.get();
}

Result<node::ComputeReply> list_computes_on(const state::ClusterDir& cluster, const state::NodeConfig& node,
                                            bool is_complete, const std::string& known_digest) {
  return post_compute_order(
      node, node::node_agent_address(cluster, node),
      with_epoch(cluster,
                 {.action = node::ComputeAction::kList, .is_complete = is_complete, .known_digest = known_digest}),
      kComputeQueryTimeout);
}

Status wait_for_compute(const state::Cluster& cluster, const Endpoint& endpoint, const node::LaunchedCompute& compute) {
  if (is_local(cluster.config, endpoint)) return node::wait_for_local_agent(cluster, endpoint, compute);
  const node::ComputeOrder order{.action = node::ComputeAction::kWait,
                                 .name = endpoint.name,
                                 .pid = compute.pid,
                                 .log_offset = compute.log_offset};
  for (const auto deadline = std::chrono::steady_clock::now() + kRemoteStartTimeout;
       std::chrono::steady_clock::now() < deadline;) {
    HELIUM_ASSIGN(const node::ComputeReply reply,
                  send_compute_order(cluster, node_of(cluster.config, endpoint), order, 2 * kComputeQueryTimeout));
    if (reply.state == to_string(ComputeState::kRunning)) return {};
  }
  return fail(ErrorCode::kTimeout, fmt::format("timed out waiting for endpoint '{}' to start", endpoint.name));
}

Result<pid_t> query_remote_pid(const state::Cluster& cluster, const std::string& name) {
  HELIUM_ASSIGN(const std::optional<Assignment> assignment, load_assignment(cluster, name));
  if (!assignment) return 0;
  HELIUM_ASSIGN(const node::ComputeReply reply,
                send_compute_order(cluster, assignment->node, {.action = node::ComputeAction::kFind, .name = name}));
  return static_cast<pid_t>(reply.pid);
}

std::optional<pid_t> find_compute(const state::Cluster& cluster, const Endpoint& endpoint) {
  if (is_local(cluster.config, endpoint)) return node::find_local_agent(cluster, endpoint);
  if (const Result<pid_t> pid = query_remote_pid(cluster, endpoint.name))
    return *pid == 0 ? std::nullopt : std::optional(*pid);
  const std::optional<Assignment> assignment = load_assignment(cluster, endpoint.name).value_or(std::nullopt);
  return assignment && assignment->is_running ? std::optional<pid_t>(-1) : std::nullopt;
}

std::pair<ComputeState, std::string> remote_compute_state(const state::Cluster& cluster, const Endpoint& endpoint) {
  using enum ComputeState;
  const auto plain = [](ComputeState state) { return std::pair(state, std::string(to_string(state))); };
  const std::optional<Assignment> assignment = load_assignment(cluster, endpoint.name).value_or(std::nullopt);
  if (!assignment) return plain(kStopped);
  if (NoBlockingScope::is_active()) return plain(assignment->is_running ? kRunning : kStopped);
  const Result<node::ComputeReply> reply =
      send_compute_order(cluster, assignment->node, {.action = node::ComputeAction::kState, .name = endpoint.name});
  for (const ComputeState state : {kStopped, kStarting, kRunning, kStopping, kFailed, kUnresponsive, kFenced}) {
    if (reply && reply->state == to_string(state)) return {state, reply->data};
  }
  return plain(assignment->is_running ? kUnresponsive : kStopped);
}

Result<http::Response> call_agent(const state::Cluster& cluster, const Endpoint& endpoint, std::string_view method,
                                  const std::string& path, const std::string& body, Timeout timeout) {
  if (is_local(cluster.config, endpoint)) return node::call_local_agent(cluster, endpoint, method, path, body, timeout);
  const node::ComputeOrder order{.action = node::ComputeAction::kCall,
                                 .name = endpoint.name,
                                 .method = std::string(method),
                                 .path = path,
                                 .body = body,
                                 .timeout_ms = timeout.count()};
  HELIUM_ASSIGN(node::ComputeReply reply,
                send_compute_order(cluster, current_node(cluster, endpoint), order, timeout + kComputeQueryTimeout));
  return http::Response{reply.status, std::move(reply.data)};
}

Result<pid_t> signal_compute(const state::Cluster& cluster, const Endpoint& endpoint, node::StopMode mode) {
  if (is_local(cluster.config, endpoint)) {
    const pid_t pid = node::find_local_agent(cluster, endpoint).value_or(-1);  // Recreates a lost pid file.
    return node::signal_agent(cluster, endpoint.name, mode == node::StopMode::kFast ? SIGTERM : SIGINT) ? pid : 0;
  }
  HELIUM_ASSIGN(const std::optional<Assignment> assignment, load_assignment(cluster, endpoint.name));
  if (!assignment) return 0;
  const node::ComputeOrder order{.action = node::ComputeAction::kStop,
                                 .name = endpoint.name,
                                 .start_number = assignment->last_start,
                                 .is_immediate = mode == node::StopMode::kImmediate};
  const auto deadline = std::chrono::steady_clock::now() + kComputeQueryTimeout;
  for (;; std::this_thread::sleep_for(kNodeHealthPoll)) {
    const Result<node::ComputeReply> reply = send_compute_order(cluster, assignment->node, order);
    if (reply) return static_cast<pid_t>(reply->pid);
    if (is_on_down_node(cluster, endpoint) || std::chrono::steady_clock::now() >= deadline) return fail(reply.error());
  }
}

Result<bool> wait_for_signaled_exit(const state::Cluster& cluster, const Endpoint& endpoint, pid_t pid, Timeout timeout,
                                    Timeout stall_timeout) {
  if (is_local(cluster.config, endpoint)) return node::wait_for_agent_exit(cluster, endpoint, timeout, stall_timeout);
  auto deadline = std::chrono::steady_clock::now() + std::max({timeout, stall_timeout / 4, kComputeQueryTimeout});
  for (;; std::this_thread::sleep_for(kRemoteExitPoll)) {
    // A failed request is repeated, because helium_node may be restarting.
    const Result<pid_t> current = query_remote_pid(cluster, endpoint.name);
    if (current && *current != pid) return true;
    if (!current && (is_on_down_node(cluster, endpoint) || std::chrono::steady_clock::now() >= deadline))
      return fail(current.error());
    if (std::chrono::steady_clock::now() < deadline) continue;
    nlohmann::json status = try_parse_json(fetch_agent_status(cluster, endpoint).value_or(""));
    if (stall_timeout == Timeout(0) || !status.is_object() || !status["stop_stalled_seconds"].is_number() ||
        std::chrono::duration<double>(status["stop_stalled_seconds"].get<double>()) >= stall_timeout)
      return false;
    deadline = std::chrono::steady_clock::now() + kComputeQueryTimeout;
  }
}

bool wait_for_compute_exit(const state::Cluster& cluster, const Endpoint& endpoint, Timeout timeout) {
  if (is_local(cluster.config, endpoint))
    return process::wait_until_stopped(cluster.endpoint_files(endpoint.name).pid_file, timeout);
  const Result<pid_t> pid = query_remote_pid(cluster, endpoint.name);
  return pid && (*pid == 0 || wait_for_signaled_exit(cluster, endpoint, *pid, timeout, Timeout(0)).value_or(false));
}

bool is_on_down_node(const state::Cluster& cluster, const Endpoint& endpoint) {
  const state::NodeId node = current_node(cluster, endpoint);
  return node != cluster.config.own_node && (!cluster.config.find_node(node) || is_declared_down(cluster, node));
}

Result<node::ComputeReply> fetch_endpoint_file(const state::Cluster& cluster, const Endpoint& endpoint,
                                               const std::string& file, size_t max_bytes, std::time_t written_since) {
  const node::ComputeOrder order{.action = node::ComputeAction::kRead,
                                 .name = endpoint.name,
                                 .path = file,
                                 .max_bytes = max_bytes,
                                 .written_since = written_since};
  return send_compute_order(cluster, node_of(cluster.config, endpoint), order);
}

Status renew_compute_tokens(const state::Cluster& cluster, state::NodeId node,
                            const std::vector<node::ListedCompute>& computes) {
  if (!cluster.config.auth) return {};
  std::vector<node::ComputeOrder> orders;
  std::optional<auth::Keyring> keys;
  for (const node::ListedCompute& listed : computes) {
    HELIUM_ASSIGN(const std::optional<Assignment> assignment, load_assignment(cluster, listed.name));
    const Result<Endpoint> endpoint = find_endpoint(cluster, listed.name);
    // A node gets a token only for a start that the control plane has ordered there.
    if (!assignment || !endpoint || !assignment->covers(node, listed.start_number) ||
        assignment->timeline != to_string(endpoint->timeline))
      continue;
    if (!keys) {
      HELIUM_ASSIGN(keys, state::open_keys(cluster));
    }
    const auth::Credentials credentials =
        keys->credentials_for(node::compute_claims(*endpoint, listed.start_number, node));
    if (auth::token_digest(credentials.token) == listed.token_digest) continue;
    orders.push_back({.action = node::ComputeAction::kUpdate,
                      .name = listed.name,
                      .start_number = listed.start_number,
                      .credentials = auth::encode_credentials(credentials)});
  }
  keys.reset();  // Release the keyring's lock before any request.
  for (const node::ComputeOrder& order : orders) HELIUM_TRY(send_compute_order(cluster, node, order));
  return {};
}

Status renew_all_compute_tokens(const state::Cluster& cluster) {
  for (const state::NodeConfig& node : cluster.config.nodes) {
    if (!may_run_endpoints(node) || node.id == cluster.config.own_node) continue;
    HELIUM_ASSIGN(const node::ComputeReply listed, list_computes_on(cluster, node, /*is_complete=*/true));
    HELIUM_TRY(renew_compute_tokens(cluster, node.id, listed.computes));
  }
  return {};
}

Result<std::string> fetch_agent_status(const state::Cluster& cluster, const Endpoint& endpoint) {
  if (is_local(cluster.config, endpoint)) return node::fetch_local_status(cluster, endpoint);
  return http::expect_ok(call_agent(cluster, endpoint, "GET", "/v1/status", "", std::chrono::seconds(2)));
}

ComputeState compute_state(const state::Cluster& cluster, const Endpoint& endpoint) {
  if (is_local(cluster.config, endpoint)) return node::local_state(cluster, endpoint);
  // Listing many sleeping endpoints must not need a request for each.
  const std::optional<Assignment> assignment = load_assignment(cluster, endpoint.name).value_or(std::nullopt);
  return assignment && assignment->is_running ? remote_compute_state(cluster, endpoint).first : ComputeState::kStopped;
}

std::string describe_state(const state::Cluster& cluster, const Endpoint& endpoint, ComputeState state) {
  if (is_local(cluster.config, endpoint)) return node::describe_local_state(cluster, endpoint, state);
  const bool has_details = state == ComputeState::kStopped || state == ComputeState::kFenced;
  return has_details ? remote_compute_state(cluster, endpoint).second : std::string(to_string(state));
}

bool RunningPrimary::is_serving() const {
  return state == ComputeState::kStarting || state == ComputeState::kRunning || state == ComputeState::kStopping;
}

Result<std::vector<RunningPrimary>> conflicting_primaries(const state::Cluster& cluster, const Endpoint& endpoint) {
  std::vector<RunningPrimary> primaries;
  HELIUM_ASSIGN(std::vector<Endpoint> endpoints, endpoints_on(cluster, {endpoint.tenant, endpoint.timeline}));
  for (Endpoint& other : endpoints) {
    if (!other.conflicts_with(endpoint)) continue;
    const ComputeState state = compute_state(cluster, other);
    if (state != ComputeState::kStopped && state != ComputeState::kFenced)
      primaries.push_back({std::move(other), state});
  }
  return primaries;
}

std::vector<std::string> compute_notices(const state::Cluster& cluster, const Endpoint& endpoint) {
  const Result<std::string> body = fetch_agent_status(cluster, endpoint);
  std::vector<std::string> notices;
  if (!body) return notices;
  const json status = try_parse_json(*body);
  if (!status.is_object() || !status.contains("notices") || !status["notices"].is_array()) return notices;
  for (const json& notice : status["notices"]) {
    if (notice.is_string()) notices.push_back(notice.get<std::string>());
  }
  return notices;
}

std::vector<Endpoint> running_among(const state::Cluster& cluster, std::vector<Endpoint> endpoints) {
  std::erase_if(endpoints, [&](const Endpoint& each) { return !find_compute(cluster, each); });
  return endpoints;
}

bool is_frozen_on_its_node(const state::Cluster& cluster, const Endpoint& endpoint) {
  if (is_local(cluster.config, endpoint)) return node::is_paused(cluster, endpoint.name);
  // Without the limits, a node stops its frozen endpoints within a second.
  return cluster.config.compute_limits.enabled && remote_compute_state(cluster, endpoint).second == node::kFrozenState;
}

}  // namespace helium::control
