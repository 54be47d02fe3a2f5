// The main loop of `helium_node --relay`.

#pragma once

#include "common/base/result.h"

namespace helium::relay {

// Runs the relay of the node in $HELIUM_REPO_DIR, and exits the process at a stop signal. Returns only if it cannot
// start.
Error run_relay();

}  // namespace helium::relay
