// Decides from the rows of helium.merges which undos and migrations are in effect. It is pure.
//
// An undo reverts a range of commits in some tables. It is itself no longer in effect once a later undo has reverted
// it.

#pragma once

#include <cstdint>
#include <set>
#include <string>
#include <vector>

#include "diff/base/logged_merges.h"

namespace helium::diff::merge {

// Returns the ids of the rows that `undo` reverts. `reverted_xid` is 0 unless it reverts one transaction.
std::set<std::string> find_reverted(const MergeHistory& history, const LoggedMerge& undo, uint64_t reverted_xid);

// Returns an undo that has already reverted some of the same commits in one of the same tables, or null.
const LoggedMerge* find_earlier_undo(const MergeHistory& history, const LoggedMerge& undo);

// Returns whether an undo that is in effect has reverted all of this row's merge.
bool is_undone(const MergeHistory& history, const LoggedMerge& merge);

}  // namespace helium::diff::merge
