// The rules for changing projects and branches, and the steps that each change takes. Does no I/O.
//
// Each plan_…() function modifies the tenant and fills in the operation. The caller then stores both together, or
// neither after an error. Errors: kInvalid for a malformed name, kInvalidRequest, kObjectConflict, kNotAllowed,
// kObjectLocked.
#pragma once

#include <string_view>

#include "common/state/config.h"
#include "control/core/operations/operation.h"

namespace helium::control {

// Returns the timeline of the branch with this id, even if the branch is deleted, or null if there is none.
state::TimelineConfig* find_branch_by_id(state::TenantConfig& tenant, std::string_view branch_id);
// Returns the branch that was set as the default, or else "main", or else the oldest one.
const state::TimelineConfig& default_branch(const state::TenantConfig& tenant);

// Fails if no endpoint may start on the timeline, because it is deleted, a snapshot, or being restored or deleted.
Status check_may_start(const state::TenantConfig& tenant, const state::TimelineConfig& timeline);
Status check_unprotected(const state::TimelineConfig& timeline);
// Fails if only an outside server may change the branch.
Status check_has_no_source(const state::TimelineConfig& timeline);
// Fails if the tenant is being moved to another pageserver.
Status check_not_moving(const state::TenantConfig& tenant);
// Fails if the branch is deleted or has an expiry time.
Status check_is_permanent(const state::TimelineConfig& timeline);

Status rename_branch(state::TenantConfig& tenant, state::TimelineConfig& timeline, const std::string& name);
Status set_default_branch(state::TenantConfig& tenant, const state::TimelineConfig& timeline);
// Sets protection and expiry together, because they exclude each other. An `expires_at` of 0 means no expiry.
Status set_lifetime(const state::TenantConfig& tenant, state::TimelineConfig& timeline, bool is_protected,
                    state::UnixMillis expires_at, state::Instant now);
// Marks the branch as deleted and frees its name. Its data stays until it is purged.
void mark_deleted(state::TenantConfig& tenant, state::TimelineConfig& timeline, state::Instant now);

// Describes a new timeline and its branch point.
struct BranchSpec {
  TimelineId id, ancestor;
  state::PendingCreation creation;
};
// Plans the creation of a timeline whose record, with its `creation` field, is already in the tenant.
void plan_creation(Operation& operation, state::TimelineConfig& timeline);
// Plans the creation of a branch or snapshot. The new timeline is appended to the tenant, with its branch id as its
// name.
Status plan_branch(state::TenantConfig& tenant, Operation& operation, const BranchSpec& spec, bool as_snapshot = false);
// Plans a restore, which moves the branch that is now on timeline `target` to a new timeline described by `spec`. The
// old timeline becomes a branch named `backup_name`, or a deleted branch if `backup_name` is empty.
Status plan_restore(state::TenantConfig& tenant, Operation& operation, TimelineId target, const BranchSpec& spec,
                    const std::string& backup_name, state::Instant now);
// Plans a swap, after which the branch that was on timeline `target` is on timeline `other`, and vice versa. Endpoints
// stay with their branch, and so change timeline too.
Status plan_swap(Operation& operation, const state::TimelineConfig& target, const state::TimelineConfig& other);
// Lets the branch that the operation's first step creates replace `old`. It adds a step kRemoveEndpoints for `old`,
// with the new timeline in Step::other. Errors: those of plan_deletion().
Status plan_replacement(const state::TenantConfig& tenant, Operation& operation, const state::TimelineConfig& old);
// Deletes the old branch of such an operation, and gives its name to the new one. Call it in the commit that ends the
// creation. It does nothing for other operations.
void apply_replacement(state::TenantConfig& tenant, const Operation& operation, state::Instant now);
// These functions plan a deletion that can be undone during the recovery period, or the recovery that undoes it.
Status plan_deletion(state::TenantConfig& tenant, Operation& operation, state::TimelineConfig& timeline,
                     state::Instant now);
Status plan_recovery(state::TenantConfig& tenant, Operation& operation, state::TimelineConfig& timeline);
Status plan_project_deletion(state::TenantConfig& tenant, Operation& operation, state::Instant now);
Status plan_project_recovery(state::TenantConfig& tenant, Operation& operation);
// Plans a deletion without a recovery period, of a timeline or, if `only` is unset, of the whole project. The names
// stay in use until the data is deleted. If the pageserver rejects the deletion, everything stays. The operation must
// be a command's.
Status plan_immediate_deletion(state::TenantConfig& tenant, Operation& operation, const TimelineId& only);

// Records that the pageserver has promoted a timeline, whose children now have the ids `children`.
void record_promotion(state::TenantConfig& tenant, const TimelineId& promoted, const std::set<std::string>& children);

// An expiry or purge that has become due.
struct ExpiryTask {
  bool is_purge = false;  // True for a purge, false for the expiry of a branch.
  TimelineId timeline;    // Unset if the task applies to the whole project.
  friend bool operator==(const ExpiryTask&, const ExpiryTask&) = default;
};
// Returns the tasks that are due. Deleted objects are purged after `recovery_ms` has passed both in wall-clock time and
// in the control plane's running time, so that a clock jump cannot cause an early purge.
std::vector<ExpiryTask> due_expiry_tasks(const state::TenantConfig& tenant, state::Instant now, int64_t recovery_ms);
// Returns the timelines whose promotion would make it possible to purge a deleted backup branch that is due.
std::vector<TimelineId> due_promotions(const state::TenantConfig& tenant, state::Instant now, int64_t recovery_ms);
// Plans the promotion of a timeline. It locks the project, so do the slow work with promote_at_pageserver() before.
void plan_promotion(Operation& operation, const state::TimelineConfig& timeline);
Status plan_expiry_task(state::TenantConfig& tenant, Operation& operation, const ExpiryTask& task, state::Instant now);

// Returns the protected branch that the timeline is, or is a snapshot or the history of. Null if there is none.
const state::TimelineConfig* protected_origin(state::TenantConfig& tenant, const state::TimelineConfig& timeline);

// Plans the creation of a hidden snapshot of the branch `branch_id`, which may have an expiry time. The new timeline is
// appended to the tenant.
Status plan_hidden_snapshot(state::TenantConfig& tenant, Operation& operation, const BranchSpec& spec,
                            std::string_view prefix, const std::string& branch_id, const std::string& request_id);

// Returns `name`, or if that is empty the name of the default branch.
std::string branch_name_or_default(const state::TenantConfig& tenant, const std::string& name);

// Returns kNotAllowed for a deleted project.
Status check_not_deleted(const state::TenantConfig& tenant);

}  // namespace helium::control
