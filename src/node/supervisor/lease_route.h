// The route at which a safekeeper node grants leases to compute nodes, so that they keep serving without the control
// plane (docs/protocols/relay.md).

#pragma once

#include "common/http/server.h"

namespace helium::supervisor {

Status add_lease_route(http::Server& server);

}  // namespace helium::supervisor
