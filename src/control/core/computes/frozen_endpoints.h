// The control plane's operations on frozen endpoints, on any node (docs/protocols/freezing.md).
//
// For a frozen endpoint, compute_state() returns kStopped, but find_compute() returns its agent. The functions block.
// Any thread may call them, but not under the cluster lock.

#pragma once

#include "common/state/endpoint.h"
#include "control/store/cluster.h"

namespace helium::control {

// Wakes a frozen endpoint. Returns false if it needs a start instead. The caller holds the LaunchLock. It has the
// errors of resume_or_stop() and of check_quota().
Result<bool> thaw_endpoint(const state::Cluster& cluster, const Endpoint& endpoint);

// Stops those of the endpoints that are frozen, cleanly if possible.
Status stop_frozen(const state::Cluster& cluster, std::vector<Endpoint> endpoints);
// Stops the frozen primaries of the branch on which `starting` is about to start.
Status stop_frozen_before_launch(const state::Cluster& cluster, const Endpoint& starting);

}  // namespace helium::control
