// Plans the upgrade of a branch to a newer major version of PostgreSQL (docs/decisions/0041-major-upgrades.md). Does no
// I/O.
//
// The upgrade builds a new root timeline, starts an endpoint on it, and then swaps it with the branch's timeline. Until
// that swap, any failure ends the operation, reopens the branch and discards the new timeline. The exit of the process
// that accepted the request counts as a failure, so that a crash cannot keep a branch closed through repeated attempts.
#pragma once

#include "common/state/config.h"
#include "control/core/operations/operation.h"

namespace helium::control {

struct UpgradeOptions {
  int pg_version = 0;
  bool is_dry_run = false;   // If true, the branch keeps running, and the upgraded copy becomes its child.
  bool is_forced = false;    // Accepts the loss of unlogged rows, replication slots and the progress of subscriptions.
  std::string process_id{};  // A random id of the process that may run the steps. Set by plan_upgrade().
};
HELIUM_FIELDS(UpgradeOptions, pg_version, is_dry_run, is_forced, process_id)

// Turns an operation that plan_branch() has planned for a child of `source` into an upgrade of `source`. That child,
// which is the tenant's last timeline, becomes the new root timeline. `name` is the name of the copy in a dry run, and
// otherwise that of the backup branch. If it is empty, one is chosen. The caller must then add the step that creates an
// endpoint on the new timeline, and call finish_upgrade_plan(). Errors: as in branch_rules.h.
Status plan_upgrade(state::TenantConfig& tenant, Operation& operation, TimelineId source, UpgradeOptions options,
                    std::string name);
Status finish_upgrade_plan(const state::TenantConfig& tenant, Operation& operation);

}  // namespace helium::control
