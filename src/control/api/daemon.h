// The daemon helium_control. It runs the engine, the housekeeper and the servers for the cluster in $HELIUM_REPO_DIR.
#pragma once

#include "common/base/result.h"

namespace helium::api {

// Runs the daemon, and returns only if it cannot start. On SIGTERM it exits the process. Unfinished operations resume
// at the next start.
Error run_daemon();

}  // namespace helium::api
