// Read-only computes for proxy clients that request a branch at a point in time. Each is a static endpoint named
// "past-…". It has no route file for the proxy, is hidden from the API, and is removed once it has suspended. The
// functions block, and any thread may call them.
#pragma once

#include "common/state/endpoint.h"
#include "control/clients/branch_point.h"
#include "control/store/cluster.h"

namespace helium::control {

// Returns the name of the NamedLock that is held while a point-in-time endpoint is started or removed.
inline std::string point_lock_name(const Endpoint& endpoint) { return "keep " + endpoint.name; }

// Creates and starts the endpoint if necessary, and returns its name. Errors: those of lease_point() and
// wake_endpoint(), and kNotAllowed if the project has too many such endpoints, or if the state has the secrets of the
// branch's parent.
Result<std::string> wake_point_in_time(state::Cluster& cluster, const std::string& branch_id,
                                       const clients::PointInTime& moment);
// Destroys the point-in-time endpoints in `endpoints` that are neither running nor starting.
Status remove_suspended_points(state::Cluster& cluster, const std::vector<Endpoint>& endpoints);

}  // namespace helium::control
