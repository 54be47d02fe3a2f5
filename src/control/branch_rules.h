// What may be done with projects and branches, and in which steps. Pure.
//
// An order_…() changes the tenant and fills in the operation; both are then stored together, or, after an error, neither.
// Errors: kInvalid, kExists, kNotAllowed, kLocked.
#pragma once

#include "control/operation.h"

namespace helium::control {

// By a branch's id, deleted or not; null if there is none.
TimelineConfig* timeline_of(TenantConfig& tenant, std::string_view branch_id);
// The one that was chosen; else "main", or the oldest.
const TimelineConfig& default_branch(const TenantConfig& tenant);
// The listed branch that it was made from, if there is one.
const TimelineConfig* parent_of(const TenantConfig& tenant, const TimelineConfig& timeline);

Status check_may_start(const TenantConfig& tenant, const TimelineConfig& timeline);
Status check_unprotected(const TimelineConfig& timeline);
Status check_may_have_children(const TimelineConfig& timeline);

Status rename_branch(TenantConfig& tenant, TimelineConfig& timeline, const std::string& name);
Status set_default_branch(TenantConfig& tenant, const TimelineConfig& timeline);
// Together, since they exclude each other. 0: it does not expire.
Status set_lifetime(const TenantConfig& tenant, TimelineConfig& timeline, bool is_protected, UnixMillis expires_at, Instant now);
void mark_deleted(TenantConfig& tenant, TimelineConfig& timeline, Instant now);

// A new timeline, and where it leaves its ancestor.
struct Offshoot {
  TimelineId id, ancestor;
  Creation creation;
};
// The new one is the tenant's last, and goes by its id.
Status order_branch(TenantConfig& tenant, Operation& operation, const Offshoot& offshoot, bool as_snapshot = false);
// The branch moves to the offshoot. What it was gets the name `keep_as`; without one it is a deleted branch.
Status order_restore(TenantConfig& tenant, Operation& operation, TimelineId target, const Offshoot& offshoot,
                     const std::string& keep_as, Instant now);
// The branch of `target`, with its endpoints, moves to `other`, and the other way round.
Status order_swap(Operation& operation, const TimelineConfig& target, const TimelineConfig& other);
Status order_deletion(TenantConfig& tenant, Operation& operation, TimelineConfig& timeline, Instant now);
Status order_recovery(TenantConfig& tenant, Operation& operation, TimelineConfig& timeline);
Status order_project_deletion(TenantConfig& tenant, Operation& operation, Instant now);
Status order_project_recovery(TenantConfig& tenant, Operation& operation);

// What time has brought about.
struct Chore {
  bool purges = false;  // or a branch has expired
  TimelineId timeline;  // none: the project
  friend bool operator==(const Chore&, const Chore&) = default;
};
std::vector<Chore> due_chores(const TenantConfig& tenant, Instant now, int64_t recovery_ms);
Status order_chore(TenantConfig& tenant, Operation& operation, const Chore& chore, Instant now);

}  // namespace helium::control
