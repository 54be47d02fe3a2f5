// The control plane's side of the orders in compute_messages.h. This is where the transport is chosen: a function
// calls node/endpoints directly for its own node, and sends an order to any other.
//
// The functions block, and return kUnavailable if the node does not respond. They stop waiting for a node as soon as
// the controller has declared it down.

#pragma once

#include <ctime>
#include <optional>
#include <string>
#include <vector>

#include "common/base/result.h"
#include "common/state/endpoint.h"
#include "control/store/cluster.h"
#include "node/daemons/daemons.h"
#include "node/endpoints/agents.h"
#include "node/endpoints/compute_messages.h"

namespace helium::control {

inline constexpr Timeout kComputeQueryTimeout = std::chrono::seconds(4);
inline constexpr Timeout kComputeChangeTimeout = std::chrono::seconds(15);

// Executes the order on the node, in this process if it is the own node.
Result<node::ComputeReply> send_compute_order(const state::Cluster& cluster, state::NodeId node,
                                              const node::ComputeOrder& order, Timeout timeout = kComputeQueryTimeout);
// Sends a kList to helium_node, even if the node is known to be down. That also tells the node that a control plane is
// at work, so that it leaves wakes to it.
Result<node::ComputeReply> list_computes_on(const state::ClusterDir& cluster, const state::NodeConfig& node,
                                            bool is_complete, const std::string& known_digest = "");

// Waits until PostgreSQL accepts connections.
Status wait_for_compute(const state::Cluster& cluster, const Endpoint& endpoint, const node::LaunchedCompute& compute);
// Asks the node for the agent's pid, which is 0 if no agent runs.
Result<pid_t> query_remote_pid(const state::Cluster& cluster, const std::string& name);
// Like query_remote_pid(), but if the node cannot be asked, an endpoint that was last seen running has the pid -1.
std::optional<pid_t> find_compute(const state::Cluster& cluster, const Endpoint& endpoint);
// Returns the state, and its text for describe_state(). If the node cannot be asked, the last known state counts.
std::pair<ComputeState, std::string> remote_compute_state(const state::Cluster& cluster, const Endpoint& endpoint);
Result<http::Response> call_agent(const state::Cluster& cluster, const Endpoint& endpoint, std::string_view method,
                                  const std::string& path, const std::string& body, Timeout timeout);
// Signals the agent, and returns its pid or 0. It tries again for some seconds, in case helium_node is restarting.
Result<pid_t> signal_compute(const state::Cluster& cluster, const Endpoint& endpoint, node::StopMode mode);
// Waits until the agent with this pid has exited. After `timeout`, it waits on for as long as the agent's last progress
// is less than `stall_timeout` ago. Returns false if it gives up.
Result<bool> wait_for_signaled_exit(const state::Cluster& cluster, const Endpoint& endpoint, pid_t pid, Timeout timeout,
                                    Timeout stall_timeout);
// Waits until the endpoint's current agent has exited, on any node. Returns false after the timeout.
bool wait_for_compute_exit(const state::Cluster& cluster, const Endpoint& endpoint, Timeout timeout);
// Returns true if the endpoint is on another node, and the controller has declared that node down.
bool is_on_down_node(const state::Cluster& cluster, const Endpoint& endpoint);

// Returns the end of a file in the endpoint's directory on any node, or kNotFound. Under the cluster lock, it returns
// kUnavailable for another node.
Result<node::ComputeReply> fetch_endpoint_file(const state::Cluster& cluster, const Endpoint& endpoint,
                                               const std::string& file, size_t max_bytes,
                                               std::time_t written_since = 0);
// Sends new tokens to those of a node's computes whose token was signed with an earlier key.
Status renew_compute_tokens(const state::Cluster& cluster, state::NodeId node,
                            const std::vector<node::ListedCompute>& computes);
// Does that for all other nodes.
Status renew_all_compute_tokens(const state::Cluster& cluster);

// Returns the JSON response of the agent's /v1/status.
Result<std::string> fetch_agent_status(const state::Cluster& cluster, const Endpoint& endpoint);
// Returns the state that the agent reports. Returns kStopped if no agent is running, kFenced if it stopped because
// another compute took over its branch, and kUnresponsive if it is running but does not respond.
ComputeState compute_state(const state::Cluster& cluster, const Endpoint& endpoint);

// Returns the state as text. It names the endpoint that fenced this one if that is known ("fenced by db"), and is
// "asleep" for an endpoint that suspended itself.
std::string describe_state(const state::Cluster& cluster, const Endpoint& endpoint, ComputeState state);

// Another primary of the same branch whose agent is running.
struct RunningPrimary {
  Endpoint endpoint;
  ComputeState state;
  // Returns false if the primary has failed or is unreachable, for example because its machine is suspended.
  bool is_serving() const;
};
// Returns the other primaries of the endpoint's branch whose agent is running.
// Fails if control.db cannot be read.
Result<std::vector<RunningPrimary>> conflicting_primaries(const state::Cluster& cluster, const Endpoint& endpoint);
// Returns the agent's warnings about a successful start, one line each.
std::vector<std::string> compute_notices(const state::Cluster& cluster, const Endpoint& endpoint);

// Returns those of the endpoints whose agent runs.
std::vector<Endpoint> running_among(const state::Cluster& cluster, std::vector<Endpoint> endpoints);

// Returns true if the endpoint is frozen or about to be. Returns false if its node does not respond.
bool is_frozen_on_its_node(const state::Cluster& cluster, const Endpoint& endpoint);

}  // namespace helium::control
