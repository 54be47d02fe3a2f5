// Lets libpq reach the target primary, which may be behind the gateway of a sandbox or on another node.

#pragma once

#include "compute/agent/endpoint_spec.h"
#include "follower/base/source_connection.h"

namespace helium::follower {

// Listens on a private Unix socket, and forwards its connections until the process exits. Returns the parameters with
// which cloud_admin connects through it. `spec` must live as long as the process. Errors: those of the file system.
Result<Parameters> forward_to_target(const agent::EndpointSpec& spec);

}  // namespace helium::follower
