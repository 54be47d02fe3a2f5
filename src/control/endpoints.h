// Endpoints: the registration of a compute (endpoints/NAME/endpoint.json) and its agent as a process.
//
// The registration lives in the endpoint's own folder and nowhere else, so deleting the folder loses just that.
// It is also what compute_ctl reads: addresses are filled in anew at each start. Plain values and blocking calls.

#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "base/ids.h"
#include "base/result.h"
#include "cluster/cluster.h"
#include "cluster/daemons.h"
#include "http/server.h"
#include "storage_client/storage_api.h"
#include "wire/endpoint_mode.h"

namespace helium::control {

using namespace storage_client;

// What the API adds to an endpoint.
struct Service {
  std::string label;
  UnixMillis created_at = 0, updated_at = 0;  // 0: made by a command
  int64_t suspend_timeout_seconds = -1;       // -1: never; 0: the usual time
  double min_units = 1, max_units = 1;        // they weigh its usage, and limit nothing
  bool is_disabled = false;
  int64_t sleeps_after_seconds() const {
    return suspend_timeout_seconds == 0 ? 300 : std::max<int64_t>(suspend_timeout_seconds, 0);
  }
  friend bool operator==(const Service&, const Service&) = default;
};

struct Endpoint {
  std::string name;
  TenantId tenant;
  TimelineId timeline;
  std::string branch_name;
  int pg_version = kDefaultPgVersion;
  uint16_t pg_port = 0;
  uint16_t http_port = 0;
  std::map<std::string, std::string> settings;  // postgresql.conf settings that stay with the endpoint
  bool wanted = false;          // it was started and not stopped: 'helium start' starts it
  bool ports_are_chosen = true; // by the user; others may be exchanged when somebody has them
  std::map<std::string, std::string> backpressure;  // limits by lag, as typed, where they are not the usual ones
  uint64_t cache_bytes = 0;                         // the cache's budget; 0: by the free disk
  EndpointMode mode = EndpointMode::kPrimary;
  Lsn lsn{};  // of a static one, which stays with its timeline when that loses the branch's name

  std::string
      branch_id{};  // which it follows from timeline to timeline; registrations of an earlier release go by the branch's name
  Service service{};
  bool is_for_proxy = false;  // see points_in_time.h
  uint64_t temp_limit_bytes = 0;  // of all its temporary files; 0: the cluster's setting
  // For the API and the proxy. One that the API made has it as its name.
  std::string id() const { return service.created_at != 0 ? name : readable_id("ep", to_string(tenant) + name); }
  void put_on(const TimelineConfig& branch) {
    timeline = branch.id;
    branch_id = branch.branch.id;
    branch_name = branch.branch_name;
    pg_version = branch.pg_version;
  }
  bool writes() const { return mode == EndpointMode::kPrimary; }
  // Of two such, one runs at a time.
  bool is_rival_of(const Endpoint& other) const {
    return name != other.name && tenant == other.tenant && timeline == other.timeline && writes() && other.writes();
  }
  friend bool operator==(const Endpoint&, const Endpoint&) = default;
};

// `storage`: the cluster that its storage says it belongs to; none of storage that an earlier release started.
std::string encode_endpoint(const Endpoint& endpoint, const ClusterConfig& config, const TimelineConfig& timeline,
                            const std::filesystem::path& pg_bin_dir, const ClusterIdentity& storage = {},
                            const std::vector<std::string>& peer_apis = {});
Result<Endpoint> decode_endpoint(std::string_view text);

// kNotFound names the endpoints that exist.
Result<Endpoint> load_endpoint(const Cluster& cluster, const std::string& name);
// The same, but that its kNotFound is quick, and tells of no others.
Result<Endpoint> find_endpoint(const Cluster& cluster, const std::string& name);
// In the order of their names. A folder whose registration is damaged or missing is left out.
std::vector<Endpoint> load_endpoints(const Cluster& cluster);
// Those of a timeline or, where the id has none, of the tenant.
std::vector<Endpoint> endpoints_on(const Cluster& cluster, const TenantTimelineId& id);
Result<Endpoint> find_endpoint_by_id(const Cluster& cluster, const std::string& id);
// Of those that write to the timeline, the one that was started last; null if there is none.
const Endpoint* primary_among(const std::vector<Endpoint>& endpoints, const TimelineId& timeline);
// Fills in the addresses of storage and stores the registration durably.
Status store_endpoint(const Cluster& cluster, const Endpoint& endpoint, const ClusterIdentity& storage = {});
// Asks PostgreSQL whether it starts with the settings; kInvalid with its words. Nothing is changed.
Status try_endpoint(const Cluster& cluster, const Endpoint& endpoint);

// The first pair of ports, from the cluster's endpoint port upwards, that no endpoint has and nobody uses.
Result<std::pair<uint16_t, uint16_t>> choose_endpoint_ports(const Cluster& cluster);
// kExists when two of its ports are one, or the cluster or another endpoint has one; names who.
Status check_ports_unused(const Cluster& cluster, const Endpoint& endpoint);
// Waits for the endpoint's ports. When they stay taken and nobody chose them, it gets others, and that is said.
Status take_ports(const Cluster& cluster, Endpoint& endpoint);

// Its agent's process, found by the pid file or by its port.
std::optional<pid_t> find_compute(const Cluster& cluster, const Endpoint& endpoint);

enum class ComputeState { kStopped, kStarting, kRunning, kStopping, kFailed, kSilent, kFenced };
std::string_view to_string(ComputeState state);
// From the agent's own word; kStopped when no process of it runs, kFenced when that is since another compute took its
// branch, kSilent when it runs and does not answer.
ComputeState compute_state(const Cluster& cluster, const Endpoint& endpoint);

// Any request to its agent.
Result<http::Response> call_agent(const Cluster& cluster, const Endpoint& endpoint, std::string_view method,
                                  const std::string& path, const std::string& body, Timeout timeout);
// The JSON of its agent's /v1/status.
Result<std::string> ask_compute(const Cluster& cluster, const Endpoint& endpoint);
// Tells one that runs where its tenant is, and where it is moving to. Call under the cluster's lock.
Status tell_pageservers(const Cluster& cluster, const Endpoint& endpoint);
Status tell_suspend_timeout(const Cluster& cluster, const Endpoint& endpoint);
// Tells the standbys of its branch that run where their feedback goes. What fails is said.
void tell_standbys_of(const Cluster& cluster, const Endpoint& primary);
// Tells the running primary of its branch about a standby that is about to start, so that the primary can ask it for
// its feedback after a crash. This is best effort.
void tell_primaries_of(const Cluster& cluster, const Endpoint& standby);

// The state, and by whom it was fenced, as far as is known: "fenced by db". A stopped one that has fallen asleep is "asleep".
std::string describe_state(const Cluster& cluster, const Endpoint& endpoint, ComputeState state);

// Its rivals whose agent runs.
struct Holder {
  Endpoint endpoint;
  ComputeState state;
  // Not one that died, that is about to end, or that nobody can reach (a machine that sleeps).
  bool serves() const;
};
std::vector<Holder> other_holders(const Cluster& cluster, const Endpoint& endpoint);
// What they left for the proxy when they fell asleep does not know what this one changes.
void forget_roles_of_rivals(const Cluster& cluster, const Endpoint& endpoint);
// Once `holder` is fenced, `by` is whom describe_state() names. Best effort.
void note_taker(const Cluster& cluster, const Endpoint& holder, const std::string& by);

// Starts the agent; returns when its process exists. takes_over: its PostgreSQL is tried out before another is ended, and
// it gives up when `leash` is closed, by our end at the latest, before it was elected.
struct LaunchedCompute {
  pid_t pid = 0;
  uintmax_t log_from = 0;
  Fd leash;
  Fd ready_pipe;
};
Result<LaunchedCompute> launch_compute(const Cluster& cluster, const Endpoint& endpoint, bool takes_over,
                                       const std::vector<std::string>& flags = {});
// On a disk without room for its registration and log, removes the cache that a stopped one has kept, and says so.
void make_room_to_launch(const Cluster& cluster, const Endpoint& endpoint);
// Whether one that was launched with `takes_over` was elected, though it may have failed since: the other one is ended by that.
bool has_taken_over(const Cluster& cluster, const Endpoint& endpoint);
// Returns when PostgreSQL takes connections.
Status wait_for_compute(const Cluster& cluster, const Endpoint& endpoint, const LaunchedCompute& compute);
// What the user should know of a start that went well, a line each.
std::vector<std::string> compute_notices(const Cluster& cluster, const Endpoint& endpoint);

// Stops all of them at once. kTimeout when one does not end: a fast stop needs a quorum.
// For a fast stop, the timeout counts from the last progress that the agent reports.
Status stop_computes(const Cluster& cluster, const std::vector<Endpoint>& endpoints, StopMode mode, Timeout timeout);

// Returns those of the endpoints whose agent runs.
std::vector<Endpoint> running_among(const Cluster& cluster, std::vector<Endpoint> endpoints);
// Call this after a stop, with the endpoints that ran before it. Returns kUncleanStop if any lost its unlogged tables.
Status check_stopped_cleanly(const Cluster& cluster, const std::vector<Endpoint>& endpoints);

}  // namespace helium::control
