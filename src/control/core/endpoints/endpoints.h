// Manages endpoints: their documents in control.db, and their agent processes.
//
// compute_ctl reads the endpoint's registration, endpoints/NAME/endpoint.json. That file is derived from control.db at
// each start, so the directory of a stopped endpoint can be deleted. Lookups read control.db through an index, and do
// not depend on when the cluster was loaded. The types are plain values, and the functions block.

#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "common/base/ids.h"
#include "common/base/result.h"
#include "control/state/cluster.h"
#include "control/node/daemons.h"
#include "common/http/server.h"
#include "control/clients/storage_api.h"
#include "common/wire/endpoint_mode.h"

namespace helium::control {

// The endpoint settings that the API adds.
struct ApiSettings {
  std::string label;
  state::UnixMillis created_at = 0, updated_at = 0;  // 0 if the CLI created the endpoint.
  int64_t suspend_timeout_seconds = -1;              // -1 for never, 0 for the default.
  double min_units = 1, max_units = 1;               // The size in compute units. See units/local_limits.h.
  bool is_disabled = false;
  // Returns the idle time after which the endpoint is suspended, or 0 if it never is.
  int64_t effective_suspend_timeout_seconds() const {
    return suspend_timeout_seconds == 0 ? 300 : std::max<int64_t>(suspend_timeout_seconds, 0);
  }
  friend bool operator==(const ApiSettings&, const ApiSettings&) = default;
};

struct Endpoint {
  std::string name;
  TenantId tenant;
  TimelineId timeline;
  std::string branch_name;
  int pg_version = state::kDefaultPgVersion;
  // The TCP ports of PostgreSQL and of the agent. With port 0, there is only a Unix socket in the endpoint's directory.
  uint16_t pg_port = 0;
  uint16_t http_port = 0;
  std::map<std::string, std::string> settings;  // postgresql.conf settings that are stored with the endpoint.
  // True if the endpoint was started and not stopped since. 'helium start' starts such endpoints.
  bool autostart = false;
  bool has_fixed_ports = true;  // True if the user chose the ports. Otherwise they may change if they are in use.
  std::map<std::string, std::string> backpressure;  // Non-default limits by kind of lag, as the user typed them.
  uint64_t cache_bytes = 0;                         // The cache's disk space. 0 derives it from the free disk space.
  EndpointMode mode = EndpointMode::kPrimary;
  Lsn lsn{};  // The LSN of a static endpoint, which stays on its timeline even if the branch moves to another.

  // The id of the endpoint's branch. If a restore moves the branch to another timeline, the endpoint moves with it.
  std::string branch_id{};
  ApiSettings api_settings{};
  bool is_point_in_time = false;  // True for a point-in-time endpoint (points_in_time.h).
  uint64_t temp_limit_bytes = 0;  // Limit for all its temporary files. 0 uses the cluster's setting.
  state::NodeId node = 0;         // The node that runs it, or 0 for the first control node (endpoint_node.h).
  // Returns the id that the API and the proxy use. For an endpoint that the API created, it equals the name.
  std::string id() const {
    return api_settings.created_at != 0 ? name : state::readable_id("ep", to_string(tenant) + name);
  }
  // Points the endpoint at the branch and its current timeline.
  void set_branch(const state::TimelineConfig& branch) {
    timeline = branch.id;
    branch_id = branch.branch.id;
    branch_name = branch.branch_name;
    pg_version = branch.pg_version;
  }
  bool is_primary() const { return mode == EndpointMode::kPrimary; }
  // Returns true if both are different primaries of the same timeline. Only one of them can run at a time.
  bool conflicts_with(const Endpoint& other) const {
    return name != other.name && tenant == other.tenant && timeline == other.timeline && is_primary() &&
           other.is_primary();
  }
  friend bool operator==(const Endpoint&, const Endpoint&) = default;
};

// Returns the text of endpoint.json. `storage` is the cluster identity that the storage daemons report. It is empty if
// they report none.
std::string encode_endpoint(const Endpoint& endpoint, const state::ClusterConfig& config,
                            const state::TimelineConfig& timeline, const std::filesystem::path& pg_bin_dir,
                            const ClusterIdentity& storage = {}, const std::vector<std::string>& peer_apis = {});
Result<Endpoint> decode_endpoint(std::string_view text);

// Loads an endpoint. The kNotFound error lists the existing endpoints.
Result<Endpoint> load_endpoint(const state::Cluster& cluster, const std::string& name);
// Like load_endpoint(), but the kNotFound error is cheap and does not list the other endpoints.
Result<Endpoint> find_endpoint(const state::Cluster& cluster, const std::string& name);
// Returns all endpoints, sorted by name. Periodic tasks use running_endpoints() instead.
std::vector<Endpoint> load_endpoints(const state::Cluster& cluster);
// Returns the endpoints of a timeline, or of the whole tenant if `id` has no timeline.
std::vector<Endpoint> endpoints_on(const state::Cluster& cluster, const TenantTimelineId& id);
// Looks up an endpoint by Endpoint::id(). Errors: kNotFound.
Result<Endpoint> find_endpoint_by_id(const state::Cluster& cluster, const std::string& id);
// Returns the timeline's primary with the autostart flag, or else its first primary. Returns null if it has none.
const Endpoint* primary_among(const std::vector<Endpoint>& endpoints, const TimelineId& timeline);
// Commits the endpoint to control.db, and then writes its routes and its registration.
Status store_endpoint(const state::Cluster& cluster, const Endpoint& endpoint, const ClusterIdentity& storage = {});
// Like store_endpoint(), but the next Cluster::store() commits the endpoint together with its other changes.
Status stage_endpoint(state::Cluster& cluster, const Endpoint& endpoint);
// These functions return the text of endpoint.json with the addresses of storage, write such a text, and do both.
Result<std::string> build_registration(const state::Cluster& cluster, const Endpoint& endpoint,
                                       const ClusterIdentity& storage);
Status write_registration(const state::Cluster& cluster, const std::string& name, const std::string& content);
Status refresh_registration(const state::Cluster& cluster, const Endpoint& endpoint);
// Checks whether PostgreSQL accepts the endpoint's settings, without changing anything. Returns kInvalid with
// PostgreSQL's message if it does not.
Status check_endpoint_settings(const state::Cluster& cluster, const Endpoint& endpoint);

// Returns the first pair of ports, from the cluster's endpoint_port upwards, that is free and not assigned to any
// endpoint.
Result<std::pair<uint16_t, uint16_t>> choose_endpoint_ports(const state::Cluster& cluster);
// Returns kInvalid if the endpoint's two ports are equal. Returns kExists, naming the owner, if a daemon or another
// endpoint of the cluster has one of them.
Status check_ports_unused(const state::Cluster& cluster, const Endpoint& endpoint);
// Waits for the endpoint's ports to become free. If they stay in use and the user did not choose them, assigns other
// ports and prints the change.
Status acquire_ports(const state::Cluster& cluster, Endpoint& endpoint);

// Returns the address of the agent's HTTP API, which may be a Unix socket.
HostPort agent_address(const state::Cluster& cluster, const Endpoint& endpoint);
// Returns the number in the name of PostgreSQL's Unix socket.
uint16_t socket_port(const Endpoint& endpoint);
// Returns "HOST:PORT" of PostgreSQL, or "-" if it has no TCP port.
std::string postgres_address(const state::Cluster& cluster, const Endpoint& endpoint);
// Returns a URI with which `user` ("NAME" or "NAME:PASSWORD") connects without the proxy. `user` and `database` must be
// percent-encoded. Without a TCP port, the URI names the Unix socket, which only the cluster's owner can use.
std::string direct_uri(const state::Cluster& cluster, const Endpoint& endpoint, const std::string& user = "cloud_admin",
                       const std::string& database = "postgres");

// Returns the pid of the endpoint's agent, found through its pid file, or else its port or lock file.
std::optional<pid_t> find_compute(const state::Cluster& cluster, const Endpoint& endpoint);

enum class ComputeState { kStopped, kStarting, kRunning, kStopping, kFailed, kUnresponsive, kFenced };
std::string_view to_string(ComputeState state);
// Returns the state that the agent reports. Returns kStopped if no agent is running, kFenced if it stopped because
// another compute took over its branch, and kUnresponsive if it is running but does not respond.
ComputeState compute_state(const state::Cluster& cluster, const Endpoint& endpoint);

// Sends an authenticated HTTP request to the endpoint's agent.
Result<http::Response> call_agent(const state::Cluster& cluster, const Endpoint& endpoint, std::string_view method,
                                  const std::string& path, const std::string& body, Timeout timeout);
// Returns the JSON response of the agent's /v1/status.
Result<std::string> fetch_agent_status(const state::Cluster& cluster, const Endpoint& endpoint);
// Sends a running agent the address of its tenant's pageserver, and that of the migration target if there is one. The
// caller must hold the tenant's lock_placement().
Status send_pageserver_addresses(const state::Cluster& cluster, const Endpoint& endpoint);
// Sends the endpoint's suspend timeout to its agent, if one is running.
Status send_suspend_timeout(const state::Cluster& cluster, const Endpoint& endpoint);
// Sends each running standby of the branch the agent addresses of the branch's primaries, to which it sends hot standby
// feedback. Prints failures as warnings.
void notify_standbys(const state::Cluster& cluster, const Endpoint& primary);
// Notifies the branch's running primary of a standby that is about to start, so that the primary can request its
// feedback after a crash. This is best effort.
void notify_primaries(const state::Cluster& cluster, const Endpoint& standby);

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
std::vector<RunningPrimary> conflicting_primaries(const state::Cluster& cluster, const Endpoint& endpoint);
// Deletes the role lists that the branch's other primaries saved for the proxy, because this endpoint may change roles.
void drop_stale_role_caches(const state::Cluster& cluster, const Endpoint& endpoint);
// Records the name of the endpoint that took over from a primary, for describe_state() to show once that primary is
// fenced. This is best effort.
void record_takeover(const state::Cluster& cluster, const Endpoint& primary, const std::string& successor);

// The result of launch_compute(), which starts the agent and returns once its process exists. With `takes_over`, the
// agent tests that its PostgreSQL can start before it replaces the running primary. Such an agent exits if
// `cancel_pipe` is closed before it has won its election. The pipe closes at the latest when the calling process exits.
struct LaunchedCompute {
  pid_t pid = 0;
  uintmax_t log_offset = 0;  // An error of the start shows the agent's log from this byte on.
  Fd cancel_pipe;
  Fd ready_pipe;
};
// choose_start_number() explains `latest_term`.
Result<LaunchedCompute> launch_compute(const state::Cluster& cluster, const Endpoint& endpoint, bool takes_over,
                                       const std::vector<std::string>& flags, std::optional<uint64_t> latest_term);
// If the disk has no space for the registration and the log, removes the stopped endpoint's saved cache and prints a
// message.
void free_space_for_launch(const state::Cluster& cluster, const Endpoint& endpoint);
// Returns true if an agent launched with `takes_over` won its election, which ends the previous primary. The agent may
// have failed since.
bool has_taken_over(const state::Cluster& cluster, const Endpoint& endpoint);
// Waits until PostgreSQL accepts connections.
Status wait_for_compute(const state::Cluster& cluster, const Endpoint& endpoint, const LaunchedCompute& compute);
// Returns the agent's warnings about a successful start, one line each.
std::vector<std::string> compute_notices(const state::Cluster& cluster, const Endpoint& endpoint);

// Stops all the endpoints concurrently. Returns kTimeout if one does not exit, for example because a fast stop needs a
// quorum. For a fast stop, the timeout counts from the last progress that the agent reports.
Status stop_computes(const state::Cluster& cluster, const std::vector<Endpoint>& endpoints, node::StopMode mode,
                     Timeout timeout);

// Returns those of the endpoints whose agent runs.
std::vector<Endpoint> running_among(const state::Cluster& cluster, std::vector<Endpoint> endpoints);
// Call this after a stop, with the endpoints that ran before it. Returns kUncleanStop if any lost its unlogged tables.
Status check_stopped_cleanly(const state::Cluster& cluster, const std::vector<Endpoint>& endpoints);

}  // namespace helium::control
