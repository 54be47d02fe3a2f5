// Routes: what the proxy knows of endpoints and branches, a file each in run/routes. They follow from the state, and are not
// synced: helium_control writes all anew when it starts. One that cannot be written is removed, which closes it.
//
// Call under the cluster's lock.
#pragma once

#include "control/endpoints.h"
#include "control/operation.h"

namespace helium::control {

// For Cluster::on_change.
void publish_changes(const Cluster& cluster, const StateChanges& changes);
// Of the timeline's branch and its endpoints.
void publish_routes(const Cluster& cluster, const TenantTimelineId& id);
// Updates the routes that depend on the operation's remaining steps (pending_work.h). Call when the operation has been
// stored for the first time, and when it has ended.
void publish_operation(const Cluster& cluster, const Operation& operation);
// kLocked if clients of this endpoint must wait for an operation: it is not registered yet, or its branch is about to
// be restored. Needs no lock.
Status check_route_is_ready(const Cluster& cluster, const std::string& endpoint_id, const Result<Endpoint>& endpoint);
void close_route(const Cluster& cluster, const std::string& id);
Status publish_all_routes(const Cluster& cluster);
// The socket beside them, at which the proxy asks. Needs no lock.
Result<Fd> listen_for_wakes(const Cluster& cluster);

}  // namespace helium::control
