// What steps do outside: to storage, to endpoints' folders and to their agents. Each may be repeated. Blocking; each takes the
// cluster's lock where it needs it, and loads the cluster anew.
#pragma once

#include "control/endpoints.h"
#include "control/operation.h"

namespace helium::control {

// The operation's next step; the result is for conclude_step().
Result<Lsn> perform_step(Cluster& cluster, const Operation& operation);

// Returns when it takes connections, with the passwords that the API tells. Of several threads one starts it.
Status wake_endpoint(Cluster& cluster, const std::string& name);

// The step that makes an endpoint so. Ports are found when it is performed.
Step put_endpoint_step(const Endpoint& endpoint);
// What is deleted loses its endpoints, with their ports and caches; a recovery makes them anew, under the same ids. Of a timeline
// or, without one, of the project. Call with the order.
void remember_endpoints(Cluster& cluster, const TenantTimelineId& id);
Status recover_endpoints(Cluster& cluster, const TenantTimelineId& id, Operation& operation);

}  // namespace helium::control
