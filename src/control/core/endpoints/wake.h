// Wakes a suspended endpoint. The proxy requests this for a waiting client, and operations need it to run SQL.
#pragma once

#include "control/core/endpoints/endpoints.h"

namespace helium::control {

// Starts the endpoint if necessary, and returns when it accepts connections with the passwords that the API reports. If
// several threads call this at once, only one starts the endpoint.
Status wake_endpoint(state::Cluster& cluster, const std::string& name);

}  // namespace helium::control
