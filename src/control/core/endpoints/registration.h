// Builds the registration of an endpoint, and sends its changes to a running agent. The functions block.
//
// compute_ctl reads the registration from endpoints/NAME/endpoint.json. That file is derived from control.db at each
// start, so the directory of a stopped endpoint can be deleted.

#pragma once

#include <string>

#include "common/base/result.h"
#include "common/state/endpoint.h"
#include "control/store/cluster.h"
#include "control/store/state_store.h"

namespace helium::control {

// Commits the endpoint to control.db, and then writes its routes and its registration.
Status store_endpoint(const state::Cluster& cluster, const Endpoint& endpoint, const ClusterIdentity& storage = {});
// These functions return the text of endpoint.json with the addresses of storage, write such a text, and do both.
Result<std::string> build_registration(const state::Cluster& cluster, const Endpoint& endpoint,
                                       const ClusterIdentity& storage);
Status refresh_registration(const state::Cluster& cluster, const Endpoint& endpoint);
// Checks whether PostgreSQL accepts the endpoint's settings, without changing anything. Returns kInvalid with
// PostgreSQL's message if it does not.
Status check_endpoint_settings(const state::Cluster& cluster, const Endpoint& endpoint);

// Sends a running agent the routes to its tenant's shards. The caller must hold the endpoint's lock_timeline().
Status send_pageserver_addresses(const state::Cluster& cluster, const Endpoint& endpoint);
// Sends the endpoint's suspend timeout to its agent, if one is running.
Status send_suspend_timeout(const state::Cluster& cluster, const Endpoint& endpoint);
// Sends each running standby of the branch the agent addresses of the branch's primaries, to which it sends hot standby
// feedback. Prints a warning for each standby that cannot be notified.
// Fails if control.db cannot be read.
Status notify_standbys(const state::Cluster& cluster, const Endpoint& primary);
// Notifies the branch's running primary of a standby that is about to start, so that the primary can request its
// feedback after a crash. This is best effort.
// Fails if control.db cannot be read.
Status notify_primaries(const state::Cluster& cluster, const Endpoint& standby);

// Imports the endpoints that have a directory but no document, because control.db was replaced by an older copy. Skips
// directories whose registration is damaged or cannot be trusted.
Status import_endpoint_directories(const state::Cluster& cluster);
// Makes all derived files and control.db consistent: keys, the CA, registrations and ALTER SYSTEM settings. It visits
// every endpoint, so only the start of the cluster and of helium_control call it. The caller must hold the cluster
// lock.
// With more than kTenantsCheckedAtStartMax tenants, it leaves an endpoint that has its endpoint.json to its next start.
Status sync_derived_files(const state::Cluster& cluster);

// Writes the registrations and the routes that a commit has changed. It is meant for Cluster::on_change.
void write_derived_files(const state::Cluster& cluster, const state::StateChanges& changes);

}  // namespace helium::control
