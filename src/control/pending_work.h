// PendingWork: what the open operations of a project have promised to a caller of the API and have not done yet.
//
// The API may respond before an operation ends, and a client may connect at once with what the response told it. The
// routes carry this state, so that the proxy lets such a client wait instead of refusing it.
// Errors: those of the state store. Threads: any, each with its own Cluster.
#pragma once

#include <set>

#include "control/endpoints.h"
#include "control/operation.h"

namespace helium::control {

struct PendingWork {
  struct Names {
    std::vector<std::string> roles, databases;
  };
  std::vector<Endpoint> endpoints;     // will be registered, or their registration will change
  std::map<std::string, Names> names;  // by branch id: roles and databases that will be created or changed
  std::set<TimelineId> replaced;       // timelines that a restore or a reset will take from their branches
};

Result<PendingWork> load_pending_work(const Cluster& cluster, const TenantId& tenant);

// The endpoints that the operation registers in the steps that it has not completed.
std::vector<Endpoint> pending_endpoints(const Operation& operation);

}  // namespace helium::control
