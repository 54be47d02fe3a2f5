// Hidden snapshots are the timelines that merge requests create for their own use. Does no I/O.
//
// A *merge snapshot* retains the state of a request's source, which becomes the merge base of the next merge. A
// *rehearsal branch* is a temporary copy of the target, and is the only kind of snapshot that can run a primary. Both
// are snapshots for Branch::is_snapshot(), so they have no route and inherit the protection of their branch. Unlike the
// snapshots of users, they appear in no list, count toward no quota, and prevent no change of their branch.
// Branch::label holds the id of the merge request.
#pragma once

#include <string_view>

#include "common/state/endpoint.h"

namespace helium::control {

// The prefixes of the branch ids, for readable_id(). They are stored in control.db.
inline constexpr std::string_view kMergeSnapshotPrefix = "snap-merge";

// An adopted copy (endpoints/adopted_copies.h) follows the rules of a rehearsal branch, but belongs to no merge
// request.
inline constexpr std::string_view kAdoptedCopyPrefix = "snap-rehearsal-adopted";

inline bool is_adopted_copy(const state::Branch& branch) { return branch.id.starts_with(kAdoptedCopyPrefix); }

inline bool is_hidden_snapshot(const state::Branch& branch) {
  return branch.id.starts_with(kMergeSnapshotPrefix) || state::is_rehearsal_id(branch.id);
}

}  // namespace helium::control
