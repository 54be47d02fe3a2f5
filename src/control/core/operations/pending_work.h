// PendingWork lists the changes that a project's open operations have promised to an API caller but not yet made.
//
// The API may respond before an operation ends, and a client may connect immediately using the response. The routes
// include this state, so that the proxy makes such a client wait instead of rejecting it. Errors: those of StateStore.
// Any thread may call the functions with its own Cluster.
#pragma once

#include <set>

#include "common/state/endpoint.h"
#include "control/core/operations/operation.h"

namespace helium::control {

struct PendingWork {
  struct Names {
    std::vector<std::string> roles, databases;
  };
  std::vector<Endpoint> endpoints;     // Endpoints that will be registered or changed.
  std::map<std::string, Names> names;  // by branch id: roles and databases that will be created or changed
  // The timelines whose branch a pending restore or reset will move to another timeline.
  std::set<TimelineId> replaced;
};

Result<PendingWork> load_pending_work(const state::Cluster& cluster, const TenantId& tenant);

// Returns the endpoints that the operation's remaining steps will register.
std::vector<Endpoint> pending_endpoints(const Operation& operation);

}  // namespace helium::control
