// Starts and stops endpoints, including the work on their timelines, their ports, and conflicting primaries of the same
// branch. The functions block and print their progress.
#pragma once

#include "common/state/endpoint.h"
#include "common/state/work_lock.h"
#include "control/store/cluster.h"
#include "node/daemons/daemons.h"

namespace helium::control {

struct CacheStartOptions {
  bool cold = false;     // Discards the cache that the last stop saved.
  bool prewarm = false;  // Fetches the timeline's frequently used blocks in the background.
};
// What a start does if another primary serves the branch: fail with kBranchInUse, replace that primary, or succeed
// without starting.
enum class IfBranchInUse { kRefuse, kTakeOver, kSkip };

// Fails if the endpoint is disabled, or if its branch is deleted or being restored. A point-in-time endpoint counts as
// disabled when its branch's primary is.
Status check_may_start(const state::Cluster& cluster, const Endpoint& endpoint);
// Returns true if the roles, databases or passwords that the API has set for the endpoint's branch have not been
// applied in PostgreSQL yet. Always false for a static endpoint.
bool awaits_catalog(const state::Cluster& cluster, const Endpoint& endpoint);

// The locks under which a compute is launched, and the endpoint as it was loaded under them. A launch checks under
// these locks that the endpoint may start. So whoever has stored that it may not, and then takes the timeline's lock,
// finds every compute that will ever run.
struct LaunchLock {
  state::WorkLock launches, timeline;
  Endpoint endpoint;
};
// Takes the locks, and reloads the cluster. The caller must not hold the cluster lock.
Result<LaunchLock> lock_for_launch(state::Cluster& cluster, const std::string& name);
// Returns true if the endpoint's agent runs, or is about to start with a registration that may already be written. If
// it returns false under the cluster lock, the endpoint's next launch sees what the caller stores under that lock.
bool is_running_or_launching(const state::Cluster& cluster, const Endpoint& endpoint);

// A further check before each launch. It runs under the LaunchLock, and its error ends the start.
using LaunchCondition = std::function<Status(const Endpoint&)>;

// Starts the endpoint unless it is running, and waits until it accepts connections. `if_in_use` selects what happens
// if another endpoint serves the branch. Returns kHistoryConflict if the cluster's state was restored from an older
// copy, and kNotAllowed if the project has exceeded a quota.
Status start_one_endpoint(state::Cluster& cluster, const std::string& name, IfBranchInUse if_in_use,
                          CacheStartOptions cache_options = {}, const LaunchCondition& condition = {});
// Starts the endpoints one at a time, skipping those whose branch another endpoint serves or whose project has exceeded
// a quota. Continues after a failure, and returns the first error.
Status start_endpoints(state::Cluster& cluster, const std::vector<std::string>& names);
// Call this after `endpoint` failed to start. Restarts the branch's previous primary if that attempt ended it or made a
// safekeeper reject its WAL. Does nothing if storage is stopped or another endpoint now serves the branch.
void restart_previous_primary(state::Cluster& cluster, const Endpoint& endpoint);
// Removes a stopped endpoint with its directory, and prints a message. Does nothing if the name now belongs to an
// endpoint of another branch. The caller must hold the lock of the endpoint's timeline. Reloads the cluster.
Status destroy_endpoint(state::Cluster& cluster, const Endpoint& endpoint);
// Stops the endpoint's agent, if it is running, and waits for it to exit. Returns kUncleanStop if a fast stop lost the
// unlogged tables. The endpoint is stopped in that case too.
Status stop_compute(const state::Cluster& cluster, const std::string& name, node::StopMode mode);
// Clears the endpoint's autostart flag, so that 'helium start' skips it. The caller must hold the cluster lock.
Status clear_autostart(const state::Cluster& cluster, const std::string& name);

}  // namespace helium::control
