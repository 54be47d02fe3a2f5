// Renews this node's marker, and stops all of the node's other processes if it is fenced (node/daemons/node_marker.h).
// A restore sees by the renewals that the node is alive, also if the node has no safekeeper.

#pragma once

#include "common/base/result.h"
#include "common/base/threads/periodic_task.h"

namespace helium::supervisor {

// Returns the errors of opening the cluster.
Result<PeriodicTask> start_marker_watch();

}  // namespace helium::supervisor
