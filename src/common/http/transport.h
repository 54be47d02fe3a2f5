// Lets a simulation take the place of the network for the requests of client.h.

#pragma once

#include <functional>
#include "common/http/client.h"

namespace helium::http {

using Transport = std::function<Result<Response>(const HostPort& server, std::string_view method,
                                                 const std::string& path, const std::string& body)>;

// If it is set, it gets the requests, from any thread. Change it only while no request is in progress.
inline const Transport* simulated_transport = nullptr;

}  // namespace helium::http
