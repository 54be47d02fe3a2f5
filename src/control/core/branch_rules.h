// The rules for changing projects and branches, and the steps that each change takes. Does no I/O.
//
// Each plan_…() function modifies the tenant and fills in the operation. The caller then stores both together, or
// neither after an error. Errors: kInvalid for a malformed name, kBadRequest, kConflict, kNotAllowed, kLocked.
#pragma once

#include "control/core/operations/operation.h"

namespace helium::control {

// Returns the timeline of the branch with this id, even if the branch is deleted, or null if there is none.
TimelineConfig* timeline_of(TenantConfig& tenant, std::string_view branch_id);
// Returns the branch that was set as the default, or else "main", or else the oldest one.
const TimelineConfig& default_branch(const TenantConfig& tenant);
// Returns the listed branch that `timeline` was created from, or null if there is none.
const TimelineConfig* parent_of(const TenantConfig& tenant, const TimelineConfig& timeline);

// Fails if no endpoint may start on the timeline, because it is deleted, a snapshot, or being restored.
Status check_may_start(const TenantConfig& tenant, const TimelineConfig& timeline);
Status check_unprotected(const TimelineConfig& timeline);
// Fails if the branch is deleted or has an expiry time.
Status check_may_have_children(const TimelineConfig& timeline);

Status rename_branch(TenantConfig& tenant, TimelineConfig& timeline, const std::string& name);
Status set_default_branch(TenantConfig& tenant, const TimelineConfig& timeline);
// Sets protection and expiry together, because they exclude each other. An `expires_at` of 0 means no expiry.
Status set_lifetime(const TenantConfig& tenant, TimelineConfig& timeline, bool is_protected, UnixMillis expires_at, Instant now);
// Marks the branch as deleted and frees its name. Its data stays until it is purged.
void mark_deleted(TenantConfig& tenant, TimelineConfig& timeline, Instant now);

// Describes a new timeline and its branch point.
struct Offshoot {
  TimelineId id, ancestor;
  Creation creation;
};
// Plans the creation of a branch or snapshot. The new timeline is appended to the tenant, with its branch id as its
// name.
Status order_branch(TenantConfig& tenant, Operation& operation, const Offshoot& offshoot, bool as_snapshot = false);
// Plans moving the branch of `target` to the new timeline `spec`. The old timeline gets the name `keep_as`, or
// becomes a deleted branch if `keep_as` is empty.
Status order_restore(TenantConfig& tenant, Operation& operation, TimelineId target, const Offshoot& offshoot,
                     const std::string& keep_as, Instant now);
// Plans exchanging the branches of `target` and `other`. Each branch takes its endpoints along.
Status order_swap(Operation& operation, const TimelineConfig& target, const TimelineConfig& other);
// These functions plan a deletion that can be undone during the recovery period, or the recovery that undoes it.
Status order_deletion(TenantConfig& tenant, Operation& operation, TimelineConfig& timeline, Instant now);
Status order_recovery(TenantConfig& tenant, Operation& operation, TimelineConfig& timeline);
Status order_project_deletion(TenantConfig& tenant, Operation& operation, Instant now);
Status order_project_recovery(TenantConfig& tenant, Operation& operation);

// An expiry or purge that has become due.
struct Chore {
  bool purges = false;  // True for a purge, false for the expiry of a branch.
  TimelineId timeline;  // Unset if the task applies to the whole project.
  friend bool operator==(const Chore&, const Chore&) = default;
};
// Returns the tasks that are due. Deleted objects are purged after `recovery_ms` has passed on both clocks of `now`.
std::vector<Chore> due_chores(const TenantConfig& tenant, Instant now, int64_t recovery_ms);
Status order_chore(TenantConfig& tenant, Operation& operation, const Chore& chore, Instant now);

}  // namespace helium::control
