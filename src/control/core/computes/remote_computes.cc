#include "control/core/computes/remote_computes.h"

#include <fmt/format.h>

#include <algorithm>
#include <future>
#include <memory>
#include <thread>

#include "common/base/threads/blocking_check.h"
#include "common/base/threads/mutex.h"
#include "common/base/threads/thread.h"
#include "common/http/client.h"
#include "control/core/computes/compute_host.h"
#include "control/core/endpoints/endpoint_keys.h"
#include "control/core/endpoints/endpoint_node.h"
#include "control/core/endpoints/endpoint_records.h"
#include "control/node/node_messages.h"
#include "control/state/keys.h"
#include "common/base/text/json.h"
#include "control/core/frozen/frozen_endpoints.h"
#include "control/node/front.h"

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

Result<ComputeReply> post_compute_order(const state::NodeConfig& node, const HostPort& address,
                                        const ComputeOrder& order, Timeout timeout) {
  const Result<std::string> body = http::expect_ok(http::post_as_operator(
      address, kComputeOrderPath, node::encode_message(order), timeout, http::ConnectionUse::kMayReuse));
  silent_nodes.record(node.id, body || body.error().code != ErrorCode::kTimeout);
  if (!body) return fail(node_outage(node, body.error().description()));
  return decode_compute_reply(*body);
}

bool is_declared_down(const state::Cluster& cluster, state::NodeId node) {
  return load_compute_nodes(cluster)[node].is_down;
}

// Returns the node to which the endpoint is assigned now. The caller's copy of the endpoint may be from before a move.
state::NodeId current_node(const state::Cluster& cluster, const Endpoint& endpoint) {
  const std::optional<Assignment> assignment = load_assignment(cluster, endpoint.name).value_or(std::nullopt);
  return assignment ? assignment->node : node_of(cluster.config, endpoint);
}

// Stores the assignment and the launch in one commit. Returns the assignment.
Result<Assignment> store_assigned_launch(const state::Cluster& cluster, const Endpoint& endpoint, uint64_t number) {
  HELIUM_ASSIGN(const state::WorkLock lock, lock_assignment_record(cluster, endpoint.name));
  HELIUM_ASSIGN(const std::optional<Assignment> before, load_assignment(cluster, endpoint.name));
  Assignment assignment{endpoint.name, to_string(endpoint.tenant), to_string(endpoint.timeline),
                        node_of(cluster.config, endpoint), number};
  if (before && before->node == assignment.node && before->timeline == assignment.timeline) assignment = *before;
  assignment.last_start = number;
  assignment.is_running = true;
  std::vector<state::Document> writes = launch_documents(endpoint, number);
  writes.push_back(assignment_document(assignment));
  for (state::Document& each : platform_documents(cluster, endpoint)) writes.push_back(std::move(each));
  HELIUM_TRY(cluster.state().put(writes));
  return assignment;
}

}  // namespace

Result<ComputeReply> send_compute_order(const state::Cluster& cluster, state::NodeId id, const ComputeOrder& order,
                                        Timeout timeout) {
  if (id == cluster.config.own_node) return execute_compute_order(cluster, order);
  const state::NodeConfig* const node = cluster.config.find_node(id);
  if (node == nullptr) return fail(ErrorCode::kUnavailable, "the endpoint's node has been removed", "Try again later.");
  if (NoBlockingScope::is_active() || silent_nodes.contains(id) || is_declared_down(cluster, id))
    return fail(node_outage(*node, ""));
  // The caller may hold the locks that the endpoint's failover needs, so it must not wait for the whole timeout.
  const auto promise = std::make_shared<std::promise<Result<ComputeReply>>>();
  std::future<Result<ComputeReply>> reply = promise->get_future();
  const auto post = [promise, target = *node, address = node::node_agent_address(cluster, *node), order, timeout] {
    promise->set_value(post_compute_order(target, address, order, timeout));
  };
  HELIUM_ASSIGN(std::thread thread, start_thread(post));
  thread.detach();
  while (reply.wait_for(kNodeHealthPoll) != std::future_status::ready) {
    if (is_declared_down(cluster, id)) return fail(node_outage(*node, ""));
  }
  return reply.get();
}

Result<ComputeReply> list_computes_on(const state::Cluster& cluster, const state::NodeConfig& node, bool is_complete) {
  return post_compute_order(node, node::node_agent_address(cluster, node),
                            {.action = ComputeAction::kList, .is_complete = is_complete}, kComputeQueryTimeout);
}

Result<LaunchedCompute> launch_compute(const state::Cluster& cluster, const Endpoint& endpoint, bool takes_over,
                                       const std::vector<std::string>& flags, std::optional<uint64_t> latest_term) {
  HELIUM_TRY(stop_frozen_before_launch(cluster, endpoint));
  drop_stale_role_caches(cluster, endpoint);
  const state::NodeId node = node_of(cluster.config, endpoint);
  const bool is_own_node = node == cluster.config.own_node;
  ComputeOrder order{.action = ComputeAction::kStart,
                     .name = endpoint.name,
                     .flags = flags,
                     .needs_sandbox = cluster.config.isolation.enabled};
  HELIUM_ASSIGN(order.registration, build_registration(cluster, endpoint, {}));
  if (is_own_node) {
    HELIUM_TRY(sync_system_settings(cluster, endpoint));
  } else {
    HELIUM_ASSIGN(order.system_settings, stored_system_settings(cluster, endpoint.name));
  }
  HELIUM_ASSIGN(const uint64_t last, last_start_number(cluster, endpoint.name));
  HELIUM_ASSIGN(order.start_number, choose_start_number(cluster, endpoint, last, latest_term));
  if (cluster.config.auth) {
    HELIUM_ASSIGN(const auth::Keyring keys, state::open_keys(cluster));
    order.credentials =
        auth::encode_credentials(keys.credentials_for(compute_claims(endpoint, order.start_number, node)));
  }
  HELIUM_ASSIGN(const Assignment assignment, store_assigned_launch(cluster, endpoint, order.start_number));
  order.first_start = assignment.first_start;
  // After a move, the cache is empty.
  if (assignment.needs_start && flags.empty()) order.flags.emplace_back("--prewarm");
  if (is_own_node) {
    add_to_password_file(cluster, endpoint);
    return start_assigned_compute(cluster, order, takes_over);
  }
  HELIUM_ASSIGN(const ComputeReply reply, send_compute_order(cluster, node, order, kComputeChangeTimeout));
  return LaunchedCompute{static_cast<pid_t>(reply.pid), reply.log_offset, {}, {}};
}

Status wait_for_remote_compute(const state::Cluster& cluster, const Endpoint& endpoint,
                               const LaunchedCompute& compute) {
  const ComputeOrder order{
      .action = ComputeAction::kWait, .name = endpoint.name, .pid = compute.pid, .log_offset = compute.log_offset};
  for (const auto deadline = std::chrono::steady_clock::now() + kRemoteStartTimeout;
       std::chrono::steady_clock::now() < deadline;) {
    HELIUM_ASSIGN(const ComputeReply reply,
                  send_compute_order(cluster, node_of(cluster.config, endpoint), order, 2 * kComputeQueryTimeout));
    if (reply.state == to_string(ComputeState::kRunning)) return {};
  }
  return fail(ErrorCode::kTimeout, fmt::format("timed out waiting for endpoint '{}' to start", endpoint.name));
}

Result<pid_t> query_remote_pid(const state::Cluster& cluster, const std::string& name) {
  HELIUM_ASSIGN(const std::optional<Assignment> assignment, load_assignment(cluster, name));
  if (!assignment) return 0;
  HELIUM_ASSIGN(const ComputeReply reply,
                send_compute_order(cluster, assignment->node, {.action = ComputeAction::kFind, .name = name}));
  return static_cast<pid_t>(reply.pid);
}

std::optional<pid_t> find_remote_compute(const state::Cluster& cluster, const Endpoint& endpoint) {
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
  const Result<ComputeReply> reply =
      send_compute_order(cluster, assignment->node, {.action = ComputeAction::kState, .name = endpoint.name});
  for (const ComputeState state : {kStopped, kStarting, kRunning, kStopping, kFailed, kUnresponsive, kFenced}) {
    if (reply && reply->state == to_string(state)) return {state, reply->data};
  }
  return plain(assignment->is_running ? kUnresponsive : kStopped);
}

Result<http::Response> call_remote_agent(const state::Cluster& cluster, const Endpoint& endpoint,
                                         std::string_view method, const std::string& path, const std::string& body,
                                         Timeout timeout) {
  const ComputeOrder order{.action = ComputeAction::kCall,
                           .name = endpoint.name,
                           .method = std::string(method),
                           .path = path,
                           .body = body,
                           .timeout_ms = timeout.count()};
  HELIUM_ASSIGN(ComputeReply reply,
                send_compute_order(cluster, current_node(cluster, endpoint), order, timeout + kComputeQueryTimeout));
  return http::Response{reply.status, std::move(reply.data)};
}

Result<pid_t> signal_remote_compute(const state::Cluster& cluster, const Endpoint& endpoint, node::StopMode mode) {
  HELIUM_ASSIGN(const std::optional<Assignment> assignment, load_assignment(cluster, endpoint.name));
  if (!assignment) return 0;
  const ComputeOrder order{.action = ComputeAction::kStop,
                           .name = endpoint.name,
                           .start_number = assignment->last_start,
                           .is_immediate = mode == node::StopMode::kImmediate};
  const auto deadline = std::chrono::steady_clock::now() + kComputeQueryTimeout;
  for (;; std::this_thread::sleep_for(kNodeHealthPoll)) {
    const Result<ComputeReply> reply = send_compute_order(cluster, assignment->node, order);
    if (reply) return static_cast<pid_t>(reply->pid);
    if (is_on_down_node(cluster, endpoint) || std::chrono::steady_clock::now() >= deadline) return fail(reply.error());
  }
}

Status wait_for_remote_exit(const state::Cluster& cluster, const Endpoint& endpoint, pid_t pid, Timeout timeout,
                            bool is_extended) {
  auto deadline = std::chrono::steady_clock::now() + timeout;
  for (;; std::this_thread::sleep_for(kRemoteExitPoll)) {
    // A failed request is repeated, because helium_node may be restarting.
    const Result<pid_t> current = query_remote_pid(cluster, endpoint.name);
    if (current && *current != pid) return {};
    if (!current && (is_on_down_node(cluster, endpoint) || std::chrono::steady_clock::now() >= deadline))
      return fail(current.error());
    if (std::chrono::steady_clock::now() < deadline) continue;
    nlohmann::json status = try_parse_json(fetch_agent_status(cluster, endpoint).value_or(""));
    if (!is_extended || !status.is_object() || !status["stop_stalled_seconds"].is_number() ||
        std::chrono::duration<double>(status["stop_stalled_seconds"].get<double>()) >= timeout)
      return fail(ErrorCode::kTimeout,
                  fmt::format("endpoint {} did not stop within {} s", endpoint.name, timeout.count() / 1000));
    deadline = std::chrono::steady_clock::now() + kComputeQueryTimeout;
  }
}

bool wait_for_compute_exit(const state::Cluster& cluster, const Endpoint& endpoint, Timeout timeout) {
  if (is_local(cluster.config, endpoint))
    return process::wait_until_stopped(cluster.endpoint_files(endpoint.name).pid_file, timeout);
  const Result<pid_t> pid = query_remote_pid(cluster, endpoint.name);
  return pid && (*pid == 0 || wait_for_remote_exit(cluster, endpoint, *pid, timeout, /*is_extended=*/false));
}

bool is_on_down_node(const state::Cluster& cluster, const Endpoint& endpoint) {
  const state::NodeId node = current_node(cluster, endpoint);
  return node != cluster.config.own_node && (!cluster.config.find_node(node) || is_declared_down(cluster, node));
}

Result<ComputeReply> fetch_endpoint_file(const state::Cluster& cluster, const Endpoint& endpoint,
                                         const std::string& file, size_t max_bytes, std::time_t written_since) {
  const ComputeOrder order{.action = ComputeAction::kRead,
                           .name = endpoint.name,
                           .path = file,
                           .max_bytes = max_bytes,
                           .written_since = written_since};
  return send_compute_order(cluster, node_of(cluster.config, endpoint), order);
}

Status renew_compute_tokens(const state::Cluster& cluster, state::NodeId node,
                            const std::vector<ListedCompute>& computes) {
  if (!cluster.config.auth) return {};
  std::vector<ComputeOrder> orders;
  std::optional<auth::Keyring> keys;
  for (const ListedCompute& listed : computes) {
    HELIUM_ASSIGN(const std::optional<Assignment> assignment, load_assignment(cluster, listed.name));
    const Result<Endpoint> endpoint = find_endpoint(cluster, listed.name);
    // A node gets a token only for a start that the control plane has ordered there.
    if (!assignment || !endpoint || !assignment->covers(node, listed.start_number) ||
        assignment->timeline != to_string(endpoint->timeline))
      continue;
    if (!keys) {
      HELIUM_ASSIGN(keys, state::open_keys(cluster));
    }
    const auth::Credentials credentials = keys->credentials_for(compute_claims(*endpoint, listed.start_number, node));
    if (auth::token_digest(credentials.token) == listed.token_digest) continue;
    orders.push_back({.action = ComputeAction::kUpdate,
                      .name = listed.name,
                      .start_number = listed.start_number,
                      .credentials = auth::encode_credentials(credentials)});
  }
  keys.reset();  // Release the keyring's lock before any request.
  for (const ComputeOrder& order : orders) HELIUM_TRY(send_compute_order(cluster, node, order));
  return {};
}

Status renew_all_compute_tokens(const state::Cluster& cluster) {
  for (const state::NodeConfig& node : cluster.config.nodes) {
    if (!may_run_endpoints(node) || node.id == cluster.config.own_node) continue;
    HELIUM_ASSIGN(const ComputeReply listed, list_computes_on(cluster, node, /*is_complete=*/true));
    HELIUM_TRY(renew_compute_tokens(cluster, node.id, listed.computes));
  }
  return {};
}

}  // namespace helium::control
