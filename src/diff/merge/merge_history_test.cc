#include "diff/merge/merge_history.h"

#include <gtest/gtest.h>

namespace helium::diff::merge {
namespace {

// Returns an undo of the commits from `from` to `to` in one table, which commits at `lsn`.
LoggedMerge undo_of(const MergeHistory& history, uint64_t from, uint64_t to, uint64_t lsn, const char* table = "t") {
  LoggedMerge undo;
  undo.request_id = "undo at " + std::to_string(lsn);
  undo.kind = "undo";
  undo.source_lsn = from;
  undo.base_lsn = to;
  undo.lsn = lsn;
  undo.tables = {table};
  undo.reverted = find_reverted(history, undo, 0);
  return undo;
}

TEST(MergeHistory, TheSameCommitsCannotBeUndoneTwiceUnlessTheUndoWasUndone) {
  MergeHistory history = {undo_of({}, 10, 20, 30)};
  EXPECT_EQ(find_earlier_undo(history, undo_of(history, 10, 20, 50)), &history[0]);
  EXPECT_EQ(find_earlier_undo(history, undo_of(history, 10, 20, 50, "other")), nullptr);
  EXPECT_EQ(find_earlier_undo(history, undo_of(history, 20, 25, 50)), nullptr);
  EXPECT_EQ(find_earlier_undo(history, undo_of(history, 5, 45, 50)), nullptr) << "It reverts the first undo too.";
  history.push_back(undo_of(history, 29, 31, 40));
  EXPECT_EQ(find_earlier_undo(history, undo_of(history, 10, 20, 50)), nullptr);
  history.push_back(undo_of(history, 10, 20, 50));
  EXPECT_EQ(find_earlier_undo(history, undo_of(history, 39, 41, 60)), &history[2]) << "It brings the first undo back.";
}

TEST(MergeHistory, AMergeIsInEffectAgainAfterItsUndoWasUndone) {
  MergeHistory history(1);
  history[0].request_id = history[0].kind = "merge";
  history[0].lsn = 15;
  history.push_back(undo_of(history, 10, 20, 30));
  EXPECT_TRUE(is_undone(history, history[0]));
  history.push_back(undo_of(history, 29, 31, 40));
  EXPECT_FALSE(is_undone(history, history[0]));
}

}  // namespace
}  // namespace helium::diff::merge
