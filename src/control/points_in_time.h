// Read-only computes for clients of the proxy that name a branch and a moment. Each is a static endpoint "past-…" that has no
// route, is not shown by the API, and is removed when it has fallen asleep. Blocking; any thread.
#pragma once

#include "control/endpoints.h"
#include "storage_client/branch_point.h"

namespace helium::control {

// Its name, when it runs. Errors: as lease_moment() and wake_endpoint(); kNotAllowed: the project has too many.
Result<std::string> wake_point_in_time(Cluster& cluster, const std::string& branch_id, const Moment& moment);
// Those of `endpoints` that are such, and neither run nor are being started.
Status remove_sleeping_points(Cluster& cluster, const std::vector<Endpoint>& endpoints);

}  // namespace helium::control
