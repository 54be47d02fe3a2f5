// Lets static endpoints read the states that an outside server wrote (docs/decisions/0093-adoption.md).
//
// Only a primary can adopt such a state. An *adopted copy* is a hidden child at that state, whose primary has run only
// for that purpose. Its tables have the same rows in the same blocks. All readers of a state share one copy, whose
// Branch::label is the state's LSN. The functions block, and reload the cluster.

#pragma once

#include <memory>
#include "control/core/operations/engine.h"
#include "common/state/endpoint.h"

namespace helium::control {

// If the state of a new static endpoint is not adopted, points the endpoint at an adopted copy, which it creates if
// necessary. The state must have a lease. The caller must keep the result until it has stored the endpoint, because the
// copy could be removed otherwise. Errors: those of run_command_operation() and wake_endpoint().
Result<std::shared_ptr<void>> redirect_to_adopted_copy(state::Cluster& cluster, Endpoint& endpoint);

// Deletes the project's adopted copies that are not in use and not new. The next call repeats what fails.
void remove_unused_adopted_copies(Engine& engine, state::Cluster& cluster, TenantId tenant);

}  // namespace helium::control
