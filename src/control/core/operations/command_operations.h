// Submits the operations of `helium` commands, and waits for them (docs/decisions/0028-commands-submit-operations.md).
//
// A command plans and stores its operation with Engine::submit(), as an API request does. It then runs the steps on its
// own thread, so that its user sees what they print. The functions block and reload the cluster. The caller must not
// hold the cluster lock.
#pragma once

#include "common/state/endpoint.h"
#include "control/core/operations/engine.h"

namespace helium::control {

// helium_control sets its engine before it serves commands.
void use_engine_for_commands(Engine& engine);
Engine& engine_for_commands();

// Submits the operation and waits until it has ended. If another thread is working on a conflicting operation, waits
// for that one first, so `plan` may be called several times. If a step fails with a temporary error, returns that error
// and leaves the operation open, to be resumed later.
Status run_command_operation(state::Cluster& cluster, Operation operation, const Engine::Planner& plan);

// Stores the operation of `helium endpoint start`, `stop` or `restart`, calls `work`, and stores and returns its
// result. `steps` are kSuspend, kStart or both. They run only if the command is interrupted, because `work` has
// options and output that a step lacks. If the operation cannot be stored, as on a full disk, `work`
// runs anyway.
Status run_process_command(state::Cluster& cluster, const Endpoint& endpoint, const std::vector<StepKind>& steps,
                           const std::function<Status()>& work);

// Like check_not_busy(), but first waits while another thread is working on the tenant's operations.
Status wait_until_not_busy(const state::Cluster& cluster, const TenantId& tenant,
                           const state::TimelineConfig* timeline = nullptr);

// Finishes the operations that interrupted commands have left open in the tenant, or in all tenants if it is unset.
// Prints which ones it finishes. Continues after an error, and returns the first one.
Status finish_interrupted_commands(state::Cluster& cluster, std::optional<TenantId> only = std::nullopt);

}  // namespace helium::control
