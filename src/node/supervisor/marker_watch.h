// Renews this node's marker, and stops all of the node's other processes if it is fenced (node/daemons/node_marker.h).
// A restore sees by the renewals that the node is alive, also if the node has no safekeeper.

#pragma once

#include "common/base/threads/periodic_task.h"
#include "common/state/cluster_dir.h"

namespace helium::supervisor {

PeriodicTask start_marker_watch(state::ClusterDir cluster);

}  // namespace helium::supervisor
