// The file that lists the addresses to which the sandboxes of this machine may connect.

#pragma once

#include "common/state/cluster_dir.h"

namespace helium::node {

// Tells the sandboxes on this machine the current addresses of storage and of the nodes.
Status publish_sandbox_addresses(const state::ClusterDir& cluster);

}  // namespace helium::node
