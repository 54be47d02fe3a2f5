// The start of the program that runs an endpoint: its arguments, its credentials, its sandbox and its user.
// compute_ctl and helium_follower share it.

#pragma once

#include "compute/agent/endpoint_spec.h"

namespace helium::agent {

// Runs an endpoint without PostgreSQL, and returns the exit status. It is called in the endpoint's directory, without
// root's rights, and with the stop signals blocked.
using Follow = Result<int> (*)(const EndpointSpec&);

// Returns the exit status. `follow` must be set for an endpoint in the mode "follower", and only then.
int run_endpoint_program(int argc, char** argv, const char* version, Follow follow = nullptr);

}  // namespace helium::agent
