// Serves the request with which a restore adopts this node (control/node/takeover.h).

#pragma once

#include "common/http/server.h"

namespace helium::node_agent {

void add_takeover_route(http::Server& server);

}  // namespace helium::node_agent
