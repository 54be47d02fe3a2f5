// Starts and stops endpoints, including the work on their timelines, their ports, and conflicting primaries of the same
// branch. The functions block and print their progress.
#pragma once

#include "control/core/endpoints/endpoints.h"
#include "control/core/refusals.h"

namespace helium::control {

struct StartWarmth {
  bool cold = false;     // Discards the cache that the last stop saved.
  bool prewarm = false;  // Fetches the timeline's frequently used blocks in the background.
};
// What a start does if another primary serves the branch: fail with kBranchInUse, replace that primary, or succeed
// without starting.
enum class WhenServed { kRefuse, kTakeOver, kLeaveAlone };

// Fails if the endpoint is disabled, or if its branch is deleted or being restored. A point-in-time endpoint counts as
// disabled when its branch's primary is.
Status check_may_start(const Cluster& cluster, const Endpoint& endpoint);
// Returns true if the pending catalog of the endpoint's branch has not been applied yet. Always false for a static
// endpoint.
bool awaits_catalog(const Cluster& cluster, const Endpoint& endpoint);

// Starts the endpoint unless it is running, and waits until it accepts connections. `when_served` selects what happens
// if another endpoint serves the branch. Returns kHistoryConflict if the cluster's state was restored from an older copy.
Status start_one_endpoint(Cluster& cluster, const std::string& name, WhenServed when_served, StartWarmth warmth = {});
// Starts the endpoints one at a time, skipping those whose branch another endpoint serves. Continues after a failure,
// and returns the first error.
Status start_endpoints(Cluster& cluster, const std::vector<std::string>& names);
// Call this after `endpoint` failed to start. Restarts the branch's previous primary if that attempt ended it or made a
// safekeeper reject its WAL. Does nothing if storage is stopped or another endpoint now serves the branch.
void start_the_ended(Cluster& cluster, const Endpoint& endpoint);
// Removes the directory of a stopped endpoint and prints a message. The caller must hold the cluster lock.
Status destroy_endpoint(const Cluster& cluster, const std::string& name);
// Stops the endpoint's agent, if it is running, and waits for it to exit. Returns kUncleanStop if a fast stop lost the
// unlogged tables. The endpoint is stopped in that case too.
Status end_compute(const Cluster& cluster, const std::string& name, StopMode mode);
// Clears the endpoint's autostart flag, so that 'helium start' skips it. The caller must hold the cluster lock.
Status no_longer_want(const Cluster& cluster, const std::string& name);

}  // namespace helium::control
