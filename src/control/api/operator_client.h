// Lets the `helium` command send API requests to the cluster in $HELIUM_REPO_DIR, with the operator's rights.
#pragma once

#include <string>

#include "common/base/result.h"
#include "common/http/message.h"

namespace helium::api {

// Sends a request to `target`, such as "/api/v2/projects?limit=5". Any response counts as success, whatever its status.
//
// helium_control serves the request if it is running. Otherwise the same handler runs in this process, and so do the
// project's unfinished operations and the one that the request submits. Their log lines go to the control plane's log.
// The caller must not hold the cluster lock, and no other thread may print during the call.
Result<http::Response> request_as_operator(const std::string& method, const std::string& target,
                                           const std::string& body = "");

}  // namespace helium::api
