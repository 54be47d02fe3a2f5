// Decides from the rows of helium.merges which undos and migrations are in effect. It is pure.
//
// An undo reverts a range of commits in some tables. It is itself no longer in effect once a later undo has reverted
// it.

#pragma once

#include <cstdint>
#include <set>
#include <string>
#include <vector>

namespace helium::diff::merge {

// A row of helium.merges.
struct LoggedMerge {
  std::string request_id;
  std::string kind;  // "merge", "undo" or "partial_undo"
  std::string source_branch_id, source_timeline_id;
  uint64_t source_lsn = 0, base_lsn = 0;  // An undo has reverted the commits after the first, up to the second.
  uint64_t lsn = 0;                       // shortly before its own commit
  uint64_t xid = 0;
  std::set<std::string> tables;    // the names and OIDs of the tables whose rows an undo has changed
  std::set<std::string> reverted;  // the request ids of the rows that an undo has reverted
  std::string migration_digest;
};

// In the order of their commits.
using MergeHistory = std::vector<LoggedMerge>;

// Returns the ids of the rows that `undo` reverts. `reverted_xid` is 0 unless it reverts one transaction.
std::set<std::string> find_reverted(const MergeHistory& history, const LoggedMerge& undo, uint64_t reverted_xid);

// Returns an undo that has already reverted some of the same commits in one of the same tables, or null.
const LoggedMerge* find_earlier_undo(const MergeHistory& history, const LoggedMerge& undo);

// Returns whether an undo that is in effect has reverted all of this row's merge.
bool is_undone(const MergeHistory& history, const LoggedMerge& merge);

}  // namespace helium::diff::merge
