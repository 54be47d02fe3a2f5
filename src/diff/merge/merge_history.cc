#include "diff/merge/merge_history.h"

#include <algorithm>
#include <ranges>

namespace helium::diff::merge {
namespace {

// Returns the ids of the rows that are reverted by an undo for which `counts` is true, and which is itself in effect.
std::set<std::string> without_effect(const MergeHistory& history, const auto& counts) {
  std::set<std::string> ids;
  for (const LoggedMerge& row : history | std::views::reverse)
    if (counts(row) && !ids.contains(row.request_id)) ids.insert(row.reverted.begin(), row.reverted.end());
  return ids;
}

}  // namespace

std::set<std::string> find_reverted(const MergeHistory& history, const LoggedMerge& undo, uint64_t reverted_xid) {
  std::set<std::string> ids;
  for (const LoggedMerge& row : history) {
    if (reverted_xid != 0 ? row.xid == reverted_xid : row.lsn >= undo.source_lsn && row.lsn < undo.base_lsn)
      ids.insert(row.request_id);
  }
  return ids;
}

// An undo of an undo of an undo puts the first one into effect again, so this looks at all that will be in effect.
const LoggedMerge* find_earlier_undo(const MergeHistory& history, const LoggedMerge& undo) {
  MergeHistory with_undo = history;
  with_undo.push_back(undo);
  for (const std::string& table : undo.tables) {
    const auto has_table = [&](const LoggedMerge& each) { return each.tables.contains(table); };
    const std::set<std::string> before = without_effect(history, has_table),
                                after = without_effect(with_undo, has_table);
    for (const LoggedMerge& added : with_undo) {
      if (!has_table(added) || after.contains(added.request_id) ||
          (&added != &with_undo.back() && !before.contains(added.request_id)))
        continue;
      for (const LoggedMerge& row : history) {
        if (has_table(row) && !before.contains(row.request_id) && !after.contains(row.request_id) &&
            row.source_timeline_id == added.source_timeline_id &&
            std::max(row.source_lsn, added.source_lsn) < std::min(row.base_lsn, added.base_lsn))
          return &row;
      }
    }
  }
  return nullptr;
}

bool is_undone(const MergeHistory& history, const LoggedMerge& merge) {
  return without_effect(history, [](const LoggedMerge& row) { return row.kind == "undo"; }).contains(merge.request_id);
}

}  // namespace helium::diff::merge
