// The control plane's side of the orders in compute_messages.h. The functions of endpoints.h call the ones here for an
// endpoint on another node.
//
// The functions block, and return kUnavailable if the node does not respond. They stop waiting for a node as soon as
// the controller has declared it down.

#pragma once

#include <ctime>

#include "control/core/computes/assignments.h"
#include "control/core/computes/compute_messages.h"

namespace helium::control {

inline constexpr Timeout kComputeQueryTimeout = std::chrono::seconds(4);
inline constexpr Timeout kComputeChangeTimeout = std::chrono::seconds(15);

// Executes the order on the node, in this process if it is the own node.
Result<ComputeReply> send_compute_order(const state::Cluster& cluster, state::NodeId node, const ComputeOrder& order,
                                        Timeout timeout = kComputeQueryTimeout);
// Sends a kList to helium_node, even if the node is known to be down. That also tells the node that a control plane is
// at work, so that it leaves wakes to it.
Result<ComputeReply> list_computes_on(const state::Cluster& cluster, const state::NodeConfig& node, bool is_complete);

Status wait_for_remote_compute(const state::Cluster& cluster, const Endpoint& endpoint, const LaunchedCompute& compute);
// Asks the node for the agent's pid, which is 0 if no agent runs.
Result<pid_t> query_remote_pid(const state::Cluster& cluster, const std::string& name);
// Like query_remote_pid(), but if the node cannot be asked, an endpoint that was last seen running has the pid -1.
std::optional<pid_t> find_remote_compute(const state::Cluster& cluster, const Endpoint& endpoint);
// Returns the state, and its text for describe_state(). If the node cannot be asked, the last known state counts.
std::pair<ComputeState, std::string> remote_compute_state(const state::Cluster& cluster, const Endpoint& endpoint);
Result<http::Response> call_remote_agent(const state::Cluster& cluster, const Endpoint& endpoint,
                                         std::string_view method, const std::string& path, const std::string& body,
                                         Timeout timeout);
// Signals the agent, and returns its pid or 0. It tries again for some seconds, in case helium_node is restarting.
Result<pid_t> signal_remote_compute(const state::Cluster& cluster, const Endpoint& endpoint, node::StopMode mode);
// Waits until the agent with this pid has exited. If `is_extended`, the timeout counts from its last progress.
Status wait_for_remote_exit(const state::Cluster& cluster, const Endpoint& endpoint, pid_t pid, Timeout timeout,
                            bool is_extended);
// Waits until the endpoint's current agent has exited, on any node. Returns false after the timeout.
bool wait_for_compute_exit(const state::Cluster& cluster, const Endpoint& endpoint, Timeout timeout);
// Returns true if the endpoint is on another node, and the controller has declared that node down.
bool is_on_down_node(const state::Cluster& cluster, const Endpoint& endpoint);

// Returns the end of a file in the endpoint's directory on any node, or kNotFound. Under the cluster lock, it returns
// kUnavailable for another node.
Result<ComputeReply> fetch_endpoint_file(const state::Cluster& cluster, const Endpoint& endpoint,
                                         const std::string& file, size_t max_bytes, std::time_t written_since = 0);
// Sends new tokens to those of a node's computes whose token was signed with an earlier key.
Status renew_compute_tokens(const state::Cluster& cluster, state::NodeId node,
                            const std::vector<ListedCompute>& computes);
// Does that for all other nodes.
Status renew_all_compute_tokens(const state::Cluster& cluster);

}  // namespace helium::control
