// Starting and ending an endpoint, with all that belongs to it: its timeline, its rivals, its ports. Blocking; says what it does.
#pragma once

#include "control/endpoints.h"
#include "control/refusals.h"

namespace helium::control {

struct StartWarmth {
  bool cold = false;
  bool prewarm = false;
};
enum class WhenServed { kRefuse, kTakeOver, kLeaveAlone };

// Not one that is disabled, or whose branch is deleted or being restored. A point in time counts as disabled when its
// branch's primary is.
Status check_may_start(const Cluster& cluster, const Endpoint& endpoint);
// Its branch's roles are still to be set, and it would show them.
bool awaits_catalog(const Cluster& cluster, const Endpoint& endpoint);

// Starts it, if it does not run, and waits until it takes connections. `when_served`: by another endpoint of its branch.
Status start_one_endpoint(Cluster& cluster, const std::string& name, WhenServed when_served, StartWarmth warmth = {});
// Each in turn, where no other endpoint serves the branch; goes on behind one that cannot, and returns the first error.
Status start_endpoints(Cluster& cluster, const std::vector<std::string>& names);
// Its start came to nothing: whom it ended, or has cost a safekeeper, is started anew, unless storage was stopped or somebody has
// the branch by now.
void start_the_ended(Cluster& cluster, const Endpoint& endpoint);
// Removes the folder of one that is stopped, and says so. Call under the cluster's lock.
Status destroy_endpoint(const Cluster& cluster, const std::string& name);
// Returns when its agent has ended; fine if none runs.
// Returns kUncleanStop if a fast stop lost the unlogged tables; the endpoint is stopped then.
Status end_compute(const Cluster& cluster, const std::string& name, StopMode mode);
// 'helium start' leaves it alone from now on. Call under the cluster's lock.
Status no_longer_want(const Cluster& cluster, const std::string& name);

}  // namespace helium::control
