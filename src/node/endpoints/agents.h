// Finds the agents that run on this machine, and sends requests to them. The functions block.

#pragma once

#include <optional>
#include <string>

#include "common/auth/identity.h"
#include "common/base/result.h"
#include "common/http/client.h"
#include "common/state/cluster_dir.h"
#include "common/state/endpoint.h"
#include "node/endpoints/saved_assignments.h"

namespace helium::node {

inline const char* agent_program(const state::Endpoint& endpoint) {
  return endpoint.is_follower() ? "helium_follower" : "compute_ctl";
}

Status write_registration(const state::ClusterDir& cluster, const std::string& name, const std::string& content);
// Returns a URI with which `user` ("NAME" or "NAME:PASSWORD") connects without the proxy. `user` and `database` must be
// percent-encoded. Without a TCP port, the URI names the Unix socket, which only the cluster's owner can use.
std::string direct_uri(const state::ClusterDir& cluster, const state::Endpoint& endpoint,
                       const std::string& user = "cloud_admin", const std::string& database = "postgres");

// Returns the pid of the endpoint's agent, found through its pid file, or else its port or lock file.
std::optional<pid_t> find_local_agent(const state::ClusterDir& cluster, const state::Endpoint& endpoint);

// Returns the state that the agent reports. Returns kStopped if no agent is running, kFenced if it stopped because
// another compute took over its branch, and kUnresponsive if it is running but does not respond.
state::ComputeState local_state(const state::ClusterDir& cluster, const state::Endpoint& endpoint);

// Sends an authenticated HTTP request to the endpoint's agent.
Result<http::Response> call_local_agent(const state::ClusterDir& cluster, const state::Endpoint& endpoint,
                                        std::string_view method, const std::string& path, const std::string& body,
                                        Timeout timeout);
// Returns the JSON response of the agent's /v1/status.
Result<std::string> fetch_local_status(const state::ClusterDir& cluster, const state::Endpoint& endpoint);
// Returns the state as text. It names the endpoint that fenced this one if that is known ("fenced by db"), and is
// "asleep" for an endpoint that suspended itself.
std::string describe_local_state(const state::ClusterDir& cluster, const state::Endpoint& endpoint,
                                 state::ComputeState state);

// Records the name of the endpoint that took over from a primary, for describe_local_state() to show once that primary
// is fenced. This is best effort.
void record_takeover(const state::ClusterDir& cluster, const state::Endpoint& primary, const std::string& successor);

// The result of launch_compute(), which starts the agent and returns once its process exists. With `takes_over`, the
// agent tests that its PostgreSQL can start before it replaces the running primary. Such an agent exits if
// `cancel_pipe` is closed before it has won its election. The pipe closes at the latest when the calling process exits.
struct LaunchedCompute {
  pid_t pid = 0;
  uintmax_t log_offset = 0;  // An error of the start shows the agent's log from this byte on.
  Fd cancel_pipe;
  Fd ready_pipe;
};
// Returns true if an agent launched with `takes_over` won its election, which ends the previous primary. The agent may
// have failed since.
bool has_taken_over(const state::ClusterDir& cluster, const state::Endpoint& endpoint);
// Waits until PostgreSQL accepts connections.
Status wait_for_local_agent(const state::ClusterDir& cluster, const state::Endpoint& endpoint,
                            const LaunchedCompute& compute);
inline constexpr const char* kElectedFile = "elected";  // Written by compute_ctl when it wins a takeover election.

inline constexpr const char* kTakeoverFile =
    "taken_over_by";  // Written by record_takeover(). Names the endpoint that took over.

// Returns the claims of the token with which the endpoint runs on a node.
auth::Claims compute_claims(const state::Endpoint& endpoint, uint64_t start_number, state::NodeId node = 0);
// Returns the credentials for requests to the endpoint's agent: the agent's own token, restricted to a process of the
// user who owns the endpoint's directory.
Result<auth::ClientToken> agent_credentials(const state::ClusterDir& cluster, const std::string& name);
// Reads an endpoint.json. The file determines what the next token grants access to, but PostgreSQL's user owns its
// directory. With authentication on, it is therefore accepted only if the cluster's owner or this process's user owns
// it.
Result<std::string> read_registration(const state::ClusterDir& cluster, const std::filesystem::path& path);

}  // namespace helium::node
