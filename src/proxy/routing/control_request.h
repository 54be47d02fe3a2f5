// The proxy's requests to the control plane, on the socket wire::kWakeSocket (docs/protocols/proxy.md). They run on the
// worker's thread.

#pragma once

#include <map>
#include <string>

#include "proxy/async.h"
#include "proxy/routing/directory.h"

namespace helium::proxy {

using ControlResponse = std::map<std::string, std::string>;  // the string fields of the JSON body

// Posts the JSON text `body` to `path`. The error has the control plane's message. Its code is kInvalid if repeating
// the request would fail again, kNoSpace if no machine has capacity for the endpoint, and otherwise kUnavailable.
Task<Result<ControlResponse>> post_to_control(asio::io_context& io, const Directory& directory, const char* path,
                                              const std::string& body, Clock::time_point deadline);

}  // namespace helium::proxy
