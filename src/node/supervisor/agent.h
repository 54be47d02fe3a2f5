// The main loop of helium_node.

#pragma once

#include "common/base/result.h"

namespace helium::supervisor {

// Serves the node in $HELIUM_REPO_DIR, and exits the process at a stop signal. Returns only if it cannot start.
Error run_agent();

}  // namespace helium::supervisor
