// The parents that users see, which differ from the ancestors in storage after a restore. Does no I/O.
//
// A restore moves a branch to a new timeline, and the old timeline becomes a backup branch. In storage, the branch's
// children still descend from the old timeline, and often the new timeline does too. For users, nothing moves: the
// branch keeps its parent and its children, and the backup is its sibling. TimelineConfig::parent_name records the
// difference (docs/decisions/0042-parents-after-a-restore.md).
#pragma once

#include "common/state/config.h"

namespace helium::control {

// Returns the parent branch, skipping snapshots and deleted branches, or null if there is none. The child of
// a deleted expiring branch has none.
const state::TimelineConfig* parent_of(const state::TenantConfig& tenant, const state::TimelineConfig& timeline);
// Returns the name of the branch that `timeline` was created from, or its own name if it has no parent.
std::string parent_name_of(const state::TenantConfig& tenant, const state::TimelineConfig& timeline);
// Returns the listed branches that were created from this branch directly, that is, not from one of its snapshots.
std::vector<const state::TimelineConfig*> listed_children(const state::TenantConfig& tenant,
                                                          const state::TimelineConfig& timeline);

// Returns the ancestors in storage, nearest first, followed by those that promotions have replaced. The timeline may
// itself be one of those, and need not exist then.
std::vector<state::Ancestor> ancestors_of(const state::TenantConfig& tenant, const TimelineId& id);

// Exchanges the names of two timelines, such that the branch of `old_timeline` keeps its parent and its children.
void swap_names_keeping_parents(state::TenantConfig& tenant, state::TimelineConfig& old_timeline,
                                state::TimelineConfig& new_timeline);

// Returns the restored branch whose promotion would leave the deleted timeline without children in storage, so that it
// can be purged. Returns null if there is none, or if the promotion would copy the data of further ancestors.
const state::TimelineConfig* branch_to_promote_for_purge(const state::TenantConfig& tenant,
                                                         const state::TimelineConfig& deleted);

}  // namespace helium::control
