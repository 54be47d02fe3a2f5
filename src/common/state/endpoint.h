// An endpoint as a plain value, its text in endpoint.json, and its addresses. The functions are pure.

#pragma once

#include <map>
#include <nlohmann/json_fwd.hpp>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/ids.h"
#include "common/base/result.h"
#include "common/state/cluster_dir.h"
#include "common/state/config.h"
#include "common/wire/compute_units.h"
#include "common/wire/endpoint_mode.h"

namespace helium::state {

// The endpoint settings that the API adds.
struct ApiSettings {
  std::string label;
  UnixMillis created_at = 0, updated_at = 0;  // 0 if the CLI created the endpoint.
  int64_t suspend_timeout_seconds = -1;       // -1 for never, 0 for the default.
  double min_units = 1, max_units = 1;        // The size in compute units. See units/local_limits.h.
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
  int pg_version = kDefaultPgVersion;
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
  NodeId node = 0;                // The node that runs it, or 0 for the first control node (endpoint_node.h).
  // Returns the id that the API and the proxy use. For an endpoint that the API created, it equals the name.
  std::string id() const { return api_settings.created_at != 0 ? name : readable_id("ep", to_string(tenant) + name); }
  // Points the endpoint at the branch and its current timeline.
  void set_branch(const TimelineConfig& branch) {
    timeline = branch.id;
    branch_id = branch.branch.id;
    branch_name = branch.branch_name;
    pg_version = branch.pg_version;
  }
  wire::ComputeUnits units() const { return {api_settings.min_units, api_settings.max_units}; }
  bool is_primary() const { return mode == EndpointMode::kPrimary; }
  bool is_follower() const { return mode == EndpointMode::kFollower; }
  // Returns true if its token lets it hold elections. A follower in logical mode never does.
  bool may_write_wal() const { return is_primary() || is_follower(); }
  // Returns true if both are different primaries of the same timeline. Only one of them can run at a time.
  bool conflicts_with(const Endpoint& other) const {
    return name != other.name && tenant == other.tenant && timeline == other.timeline && is_primary() &&
           other.is_primary();
  }
  friend bool operator==(const Endpoint&, const Endpoint&) = default;
};

// Returns the fields of endpoint.json that are not derived from the rest of the state.
nlohmann::json stored_fields(const Endpoint& endpoint);

// Returns the text of endpoint.json. `storage` is the cluster identity that the storage daemons report. It is empty if
// they report none.
std::string encode_endpoint(const Endpoint& endpoint, const ClusterConfig& config, const TimelineConfig& timeline,
                            const std::filesystem::path& pg_bin_dir, const ClusterIdentity& storage = {},
                            const std::vector<std::string>& peer_apis = {});
Result<Endpoint> decode_endpoint(std::string_view text);

// Returns the timeline's primary with the autostart flag, or else its first primary. Returns null if it has none.
const Endpoint* primary_among(const std::vector<Endpoint>& endpoints, const TimelineId& timeline);
// Returns the address of the agent's HTTP API, which may be a Unix socket.
HostPort agent_address(const ClusterDir& cluster, const Endpoint& endpoint);
// Returns the number in the name of PostgreSQL's Unix socket.
uint16_t socket_port(const Endpoint& endpoint);
// Returns "HOST:PORT" of PostgreSQL, or "-" if it has no TCP port.
std::string postgres_address(const ClusterDir& cluster, const Endpoint& endpoint);
enum class ComputeState { kStopped, kStarting, kRunning, kStopping, kFailed, kUnresponsive, kFenced };
std::string_view to_string(ComputeState state);
// Returns the fields of endpoint.json that name the pageserver, and the target of a migration.
nlohmann::json pageserver_fields(const ClusterConfig& config, const Endpoint& endpoint);

// Returns the node that the endpoint is assigned to. An endpoint that names no node
// belongs to the control node with the lowest id, which is the machine that ran `helium init`. The result may
// be the id of a node that has been removed.
inline NodeId node_of(const ClusterConfig& config, const Endpoint& endpoint) {
  if (endpoint.node != 0) return endpoint.node;
  NodeId first = 0;
  for (const NodeConfig& each : config.nodes) {
    if (each.has_role(NodeRole::kControl) && (first == 0 || each.id < first)) first = each.id;
  }
  return first;
}

// Returns the name of that node, or "-" if there is none.
inline std::string node_name_of(const ClusterConfig& config, const Endpoint& endpoint) {
  const NodeConfig* const node = config.find_node(node_of(config, endpoint));
  return node == nullptr ? "-" : node->name;
}

// Returns true if the endpoint's directory and processes are on this machine.
inline bool is_local(const ClusterConfig& config, const Endpoint& endpoint) {
  return node_of(config, endpoint) == config.own_node;
}

// A label of a node. `helium cluster enable` sets it if the machine's endpoints did not listen on loopback.
inline constexpr const char* kEndpointHostLabel = "endpoint-host";

// A node's own host is for the traffic between nodes. Endpoints do not move there, because that would change their
// connection strings, and open ports without TLS to the network.
inline std::string endpoint_host(const ClusterConfig& config) {
  const NodeConfig* const own = config.find_node(config.own_node);
  if (!config.has_network() || own == nullptr) return config.host;
  const auto label = own->labels.find(kEndpointHostLabel);
  return label == own->labels.end() ? "127.0.0.1" : label->second;
}

// Jobs such as diffs have point-in-time endpoints of their own (control/features/jobs/computes.h), whose names have
// this prefix.
inline constexpr std::string_view kJobEndpointPrefix = "job-";
inline bool is_job_endpoint(const Endpoint& endpoint) {
  return endpoint.is_point_in_time && endpoint.name.starts_with(kJobEndpointPrefix);
}

// The prefix of the id of a branch on which a merge is rehearsed.
inline constexpr std::string_view kRehearsalPrefix = "snap-rehearsal";

inline bool is_rehearsal_id(std::string_view branch_id) { return branch_id.starts_with(kRehearsalPrefix); }

// Returns true for the endpoints of points in time, jobs and rehearsals. They run on the leader's node.
bool is_temporary(const Endpoint& endpoint);

}  // namespace helium::state

namespace helium::control {
using state::ComputeState;
using state::Endpoint;
}  // namespace helium::control
