// helium_control: the engine, its housekeeper and the servers, for the cluster in $HELIUM_REPO_DIR.
#pragma once

#include "base/result.h"

namespace helium::control_api {

// Returns only when it cannot start. At SIGTERM it ends the process: what is unfinished goes on at the next start.
Error run_daemon();

}  // namespace helium::control_api
