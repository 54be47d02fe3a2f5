// Performs the side effects of operation steps on storage, endpoint directories and agents. Each effect is safe to
// repeat. The functions block. Where necessary, they take the cluster lock and reload the cluster.
#pragma once

#include "common/state/endpoint.h"
#include "control/core/operations/operation.h"
#include "control/store/cluster.h"

namespace helium::control {

// Implements a kind of step that belongs to a feature outside this library. An operation may use only one handler.
struct StepHandler {
  Result<Lsn> (*perform)(state::Cluster&, const Operation&) = nullptr;
  // If set, these run before each step of an operation that has such a step, and after it has finished or failed.
  Status (*before_each_step)(state::Cluster&, const Operation&) = nullptr;
  void (*after_end)(state::Cluster&, const Operation&) = nullptr;
};

// Performs the operation's next step. Pass the result to apply_step_outcome().
Result<Lsn> perform_step(state::Cluster& cluster, const Operation& operation, const StepHandler& handler);

// Returns the step that creates or updates the endpoint's registration. Ports are assigned when the step is performed.
Step put_endpoint_step(const Endpoint& endpoint);
// Saves the endpoint.json contents of a timeline's endpoints, or of the whole project's if `id` has no timeline, with
// the next commit to control.db. Deleting a branch or project removes its endpoints, and recover_endpoints() recreates
// them from this copy under the same ids. Call it while submitting the deletion, so that both are in one commit.
// Fails if control.db cannot be read.
Status save_endpoints_for_recovery(state::Cluster& cluster, const TenantTimelineId& id);
// Adds a step to `operation` for each saved endpoint that does not exist. Call it while submitting the recovery.
Status recover_endpoints(state::Cluster& cluster, const TenantTimelineId& id, Operation& operation);

}  // namespace helium::control
