// The main loop of helium_node.

#pragma once

#include "common/base/result.h"

namespace helium::node_agent {

// Serves the node in $HELIUM_REPO_DIR, and exits the process at a stop signal. Returns only if it cannot start.
Error run_agent();

}  // namespace helium::node_agent
