// Publishes routes, which describe endpoints and branches to the proxy. Each route is one file in run/routes. The files
// are derived from the state and are not synced to disk, so helium_control rewrites all of them when it starts. A route
// that cannot be written is removed, so that the proxy rejects its clients instead of using outdated rules.
// The same happens if the endpoints cannot be read from control.db.
//
// The caller must hold the cluster lock.
#pragma once

#include "common/state/endpoint.h"
#include "control/core/operations/operation.h"
#include "control/store/cluster.h"
#include "control/store/state_store.h"

namespace helium::control {

// Updates the routes and registrations that a commit affects. Meant to be installed as Cluster::on_change.
void publish_changes(const state::Cluster& cluster, const state::StateChanges& changes);
// Updates the routes of the timeline's branch and of its endpoints.
// Returns false if a route could not be written.
bool publish_routes(const state::Cluster& cluster, const TenantTimelineId& id);
// Updates the routes that depend on the operation's remaining steps (pending_work.h). Call when the operation has been
// stored for the first time, and when it has ended.
void publish_operation(const state::Cluster& cluster, const Operation& operation);
// Returns kObjectLocked if clients of this endpoint must wait for an operation, because the endpoint is not registered
// yet or its branch is about to be restored. Needs no lock.
Status check_route_is_ready(const state::Cluster& cluster, const std::string& endpoint_id,
                            const Result<Endpoint>& endpoint);
// Removes the route of an endpoint or branch, so that the proxy rejects its new clients.
void remove_route(const state::Cluster& cluster, const std::string& id);
// Updates the routes of the projects that have changed after revision `since`, and advances it if all were written.
Status publish_changed_routes(const state::Cluster& cluster, state::Revision& since);
// Rewrites all routes that have changed, and removes those whose endpoint or branch no longer exists. It lists the
// directory of the routes, so it is meant for the start of the daemons.
Status publish_all_routes(const state::Cluster& cluster);
// Like publish_all_routes(). On one machine with many projects, it covers only those that have changed since
// save_routes_revision(), unless the machine was booted or control.db was replaced. Housekeeper checks the others
// later.
Status publish_routes_at_start(const state::Cluster& cluster);
// Records that all routes reflect the state at `revision`. A failure only makes the next start slower.
void save_routes_revision(const state::Cluster& cluster, state::Revision revision);
// Updates all routes of one project. Returns false if one could not be written.
bool publish_project_routes(const state::Cluster& cluster, const TenantId& id);
// Returns true if this process has removed routes after a failed read since the last call. No document records that, so
// the caller must publish all routes again. Needs no lock.
bool take_failed_route_reads();
// Listens on a socket in the routes directory to which the proxy sends requests. Needs no lock.
Result<Fd> listen_for_proxy(const state::Cluster& cluster, const char* name);

// Commits the documents that `stage_changes` stages under the cluster lock, and publishes the project's routes again.
Status change_token_records(state::Cluster& cluster, const TenantId& tenant,
                            const std::function<void()>& stage_changes);

}  // namespace helium::control
