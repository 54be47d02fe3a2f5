// What the commands that change projects, branches and endpoints have in common.

#pragma once

#include <string>

#include "control/admin/protocol.h"
#include "control/clients/branch_point.h"
#include "control/core/branch_rules.h"
#include "control/core/catalog/catalog.h"
#include "control/core/operations/command_operations.h"

namespace helium::admin {

// Returns the id of the tenant that `text` names, or of the default tenant. First finishes the operations that
// interrupted commands have left in that tenant, and prints their errors. Reloads the cluster.
Result<TenantId> prepare_tenant(state::Cluster& cluster, const std::string& text);

// Fills in an operation under the cluster lock. It must not wait for anything, and may be called several times.
using TenantPlanner = std::function<Status(state::TenantConfig&, control::Operation&, state::Instant now)>;
// Adds the audit entry of a planned operation to the next commit.
void audit_operation(state::Cluster& cluster, const state::TenantConfig& tenant, const control::Operation& operation);

// Plans an operation on an existing tenant, and waits until it has ended. See control::run_command_operation().
Status change_tenant(state::Cluster& cluster, TenantId id, const TenantPlanner& plan);

// Fails with a message that begins with kUnconfirmedDeletion, unless the user has confirmed the deletion of `object`.
// It must have an id, because a name can pass to another object during the question. `effects` becomes the hint.
Status check_deletion_is_confirmed(const Confirmation& confirmed, const std::string& object,
                                   const std::string& effects = "");

// The branch point of a new timeline, and the roles and databases that it inherits.
struct BranchOrigin {
  control::BranchSpec spec;
  control::Catalog catalog;
};
// Resolves `moment` on the branch `ancestor`, for a new timeline with the id `new_id`. Sends requests to storage.
Result<BranchOrigin> choose_origin(const state::Cluster& cluster, const TenantId& tenant,
                                   const state::TimelineConfig& ancestor, const clients::PointInTime& moment,
                                   const TimelineId& new_id);

}  // namespace helium::admin
