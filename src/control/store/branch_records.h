// Keeps two facts about a branch outside control.db, so that an old copy of control.db cannot undo them silently.
//
// `branch_records/BRANCH_ID.timeline` names the timeline that the last restore or reset gave the branch.
// `branch_records/BRANCH_ID.expiry` holds the branch's expiry in Unix milliseconds (0 for none), and exists once an
// earlier expiry has been changed. See docs/concepts/restored-state.md. The functions block and are thread safe.

#pragma once

#include "control/store/state_store.h"

namespace helium::state {

// Updates the files in branch_records/ after a commit to control.db. A file that cannot be written is removed, so that
// it is not left outdated. The caller must hold the cluster lock.
void update_branch_records(const std::filesystem::path& cluster_dir, const StateChanges& changes);

// Returns the timeline that the branch's last restore or reset gave it, if there was one.
std::optional<TimelineId> recorded_timeline(const std::filesystem::path& cluster_dir, const Branch& branch);

// Returns true if `branch`, as read from control.db, has an expiry time that its file in branch_records/ shows to have
// been changed or removed since. That happens when control.db was restored from an older copy.
bool has_outdated_expiry(const std::filesystem::path& cluster_dir, const Branch& branch);

}  // namespace helium::state
