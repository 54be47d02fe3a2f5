#include "diff/merge/rows/row_decision.h"

#include <gtest/gtest.h>

#include <vector>

namespace helium::diff::merge {
namespace {

TableLayout example_table() {
  return {.schema = "public",
          .name = "t",
          .columns = {{.name = "id", .role = ColumnRole::kKey},
                      {.name = "x"},
                      {.name = "y"},
                      {.name = "added", .role = ColumnRole::kNew},
                      {.name = "own", .role = ColumnRole::kTargetOnly}},
          .has_key = true};
}

RowVersion example_row(Value x, Value y, Value added = {}, Value own = {}) { return Values{"1", x, y, added, own}; }

RowVersion resolved(const RowVersions& row, Resolution resolution) {
  return merge_row(example_table(), row, judge_row(example_table(), row), &resolution).value();
}

TEST(RowDecision, CombinesChangesOfDifferentColumns) {
  const RowVersions row{example_row("0", "0"), example_row({}, "0", "s"), example_row("0", "2", "t", "own")};
  const Verdict verdict = judge_row(example_table(), row);
  EXPECT_EQ(verdict.kind, "");
  EXPECT_EQ(merge_row(example_table(), row, verdict, nullptr).value(), example_row({}, "2", "s", "own"));
}

TEST(RowDecision, AResolutionDecidesOnlyTheConflictingColumns) {
  const RowVersions row{example_row("0", "0"), example_row("1", "1"), example_row("", "0")};
  EXPECT_EQ(judge_row(example_table(), row).conflicting_columns, std::vector<size_t>{1});
  EXPECT_EQ(resolved(row, {.choice = Choice::kSource}), example_row("1", "1"));
  EXPECT_EQ(resolved(row, {.choice = Choice::kTarget}), example_row("", "1"));
  EXPECT_EQ(resolved(row, {.choice = Choice::kEdit, .values = {{"y", {}}, {"id", "1"}}}), example_row("", {}));
}

TEST(RowDecision, AnEditKeepsARowThatOneSideDeleted) {
  const Resolution edit{.choice = Choice::kEdit, .values = {{"y", "9"}}};
  EXPECT_EQ(resolved({example_row("0", "0"), example_row("1", "0"), {}}, edit), example_row("1", "9"));
  EXPECT_EQ(resolved({example_row("0", "0"), {}, example_row("2", "0")}, edit), example_row("2", "9"));
}

TEST(RowDecision, AnEditCannotChangeTheKeyOrOtherColumns) {
  const RowVersions row{example_row("0", "0"), example_row("1", "0"), example_row("2", "0")};
  for (const char* name : {"id", "own", "unknown"}) {
    const Resolution edit{.choice = Choice::kEdit, .values = {{name, "9"}}};
    EXPECT_FALSE(merge_row(example_table(), row, judge_row(example_table(), row), &edit)) << name;
  }
}

TEST(RowDecision, EqualChangesConflictUnlessARuleDecides) {
  TableLayout table = example_table();
  const RowVersions updated{example_row("2", "0"), example_row("1", "0"), example_row("1", "0")};
  const RowVersions inserted{{}, example_row("1", {}), example_row("1", {})};
  for (const RowVersions& row : {updated, inserted})
    EXPECT_EQ(judge_row(table, row).conflicting_columns, std::vector<size_t>{1});
  table.columns[1].rule = Rule::kOnce;
  for (const RowVersions& row : {updated, inserted}) EXPECT_FALSE(judge_row(table, row).is_conflict);
  EXPECT_TRUE(judge_row(table, {updated.base, updated.source, example_row("3", "0")}).is_conflict);
  table.has_serial_key = true;
  EXPECT_TRUE(judge_row(table, inserted).is_conflict);
}

TEST(RowDecision, ARuleAppliesOnlyIfBothSidesChangedItsColumn) {
  TableLayout table = example_table();
  table.columns[1].rule = table.columns[2].rule = Rule::kTarget;
  const RowVersions row{example_row("0", "0"), example_row("1", "1"), example_row("2", "0")};
  EXPECT_EQ(merge_row(table, row, judge_row(table, row), nullptr).value(), example_row("2", "1"));
}

TEST(RowDecision, TheIdFollowsTheKeyAndTheVersionFollowsTheRows) {
  const TableLayout table = example_table();
  const RowVersions row{example_row("0", "0"), example_row("1", "0"), example_row("2", "0")};
  RowVersions other = row;
  other.target = example_row("2", "0", "a random default");
  EXPECT_EQ(conflict_version(table, other), conflict_version(table, row));
  other.target = example_row("2", "0", {}, "own");
  EXPECT_NE(conflict_version(table, other), conflict_version(table, row));
  EXPECT_EQ(conflict_id(table, other), conflict_id(table, row));
  (*other.source)[0] = "2";
  EXPECT_NE(conflict_id(table, other), conflict_id(table, row));
}

}  // namespace
}  // namespace helium::diff::merge
