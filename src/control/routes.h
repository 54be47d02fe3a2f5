// Routes: what the proxy knows of endpoints and branches, a file each in run/routes. They follow from the state, and are not
// synced: helium_control writes all anew when it starts. One that cannot be written is removed, which closes it.
//
// Call under the cluster's lock.
#pragma once

#include "control/endpoints.h"

namespace helium::control {

// For Cluster::on_change.
void publish_changes(const Cluster& cluster, const StateChanges& changes);
// Of the timeline's branch and its endpoints.
void publish_routes(const Cluster& cluster, const TenantTimelineId& id);
void close_route(const Cluster& cluster, const std::string& id);
Status publish_all_routes(const Cluster& cluster);
// The socket beside them, at which the proxy asks. Needs no lock.
Result<Fd> listen_for_wakes(const Cluster& cluster);

}  // namespace helium::control
