// Serves the request with which a restore adopts this node (node/daemons/takeover.h).

#pragma once

#include "common/http/server.h"

namespace helium::supervisor {

void add_takeover_route(http::Server& server);

}  // namespace helium::supervisor
