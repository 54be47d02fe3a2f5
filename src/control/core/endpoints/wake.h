// Wakes a suspended endpoint. The proxy requests this for a waiting client, and operations need it to run SQL.
#pragma once

#include "control/core/endpoints/endpoint_start.h"
#include "control/core/operations/operation.h"

namespace helium::control {

// Starts the endpoint if necessary, and returns when it accepts connections with the passwords that the API reports. If
// several threads call this at once, only one starts the endpoint.
Status wake_endpoint(state::Cluster& cluster, const std::string& name, const LaunchCondition& condition = {});

// Wakes the endpoint for `cause`, a stored operation for which nobody waits any longer. Fails if a later operation
// stops the endpoint, so that the start cannot undo that stop.
Status wake_unless_stopped_since(state::Cluster& cluster, const std::string& name, const Operation& cause);

}  // namespace helium::control
