// tests/integration/changes/test_diff_rules.py tests the same rules against real servers.

#include <fmt/format.h>
#include <gtest/gtest.h>

#include "diff/rows/plan.h"
#include "diff/rows/row_pairing.h"
#include "diff/rows/table_filter.h"
#include "common/base/text/json.h"

namespace helium::diff::rows {
namespace {

using Lines = std::vector<std::string>;

Lines pair_rows(const Lines& in_a, const Lines& in_b, std::vector<size_t> key) {
  RowPairing pairing(2, std::move(key));
  for (const std::string& line : in_a) EXPECT_TRUE(pairing.add(Side::kA, line));
  for (const std::string& line : in_b) EXPECT_TRUE(pairing.add(Side::kB, line));
  Lines changes;
  EXPECT_TRUE(pairing.finish([&](const RowChange& row) {
    changes.push_back(fmt::format("{} {} {}>{}", to_string(row.change), row.count, row.old_line, row.new_line));
    return Status();
  }));
  return changes;
}

TEST(RowPairing, RowsArePairedByKeyInNumericOrder) {
  EXPECT_EQ(pair_rows({"10\ta", "9\ta", "5\ta", "x\ta"}, {"5\ta", "10\tb", "100\ta", "x\t\\N"}, {0}),
            (Lines{"delete 1 9\ta>", "update 1 10\ta>10\tb", "insert 1 >100\ta", "update 1 x\ta>x\t\\N"}));
}

TEST(RowPairing, TheFieldsOfAKeyDoNotRunTogether) {
  EXPECT_EQ(pair_rows({"ab\tc"}, {"a\tbc"}, {0, 1}), (Lines{"insert 1 >a\tbc", "delete 1 ab\tc>"}));
}

TEST(RowPairing, WithoutAKeyEqualRowsAreCounted) {
  EXPECT_EQ(pair_rows({"1\ta", "1\ta", "1\ta", "2\ta"}, {"1\ta", "2\ta", "1\tb"}, {}),
            (Lines{"delete 2 1\ta>", "insert 1 >1\tb"}));
}

TEST(RowPairing, ADuplicateKeyLosesNoRow) {
  EXPECT_EQ(pair_rows({"1\ta", "1\tb", "1\tc"}, {"1\tc", "1\td", "1\td"}, {0}),
            (Lines{"delete 1 1\ta>", "delete 1 1\tb>", "insert 2 >1\td"}));
}

TEST(RowPairing, ARowWithTheWrongNumberOfFieldsIsAnError) { EXPECT_FALSE(RowPairing(2, {1}).add(Side::kA, "1")); }

TEST(TableFilter, NamesAreReadAsInSqlOrLiterally) {
  const Relation plain{1, "public", "t"}, odd{2, "My Schema", "A.\"b"};
  for (const char* text : {"t", "T", "public.t", "\"public\".T"}) EXPECT_TRUE(TableFilter(text).selects(plain)) << text;
  for (const char* text : {"", "\"T\"", "other.t", "db.public.t", "public."})
    EXPECT_FALSE(TableFilter(text).selects(plain)) << text;
  for (const char* text : {R"("My Schema"."A.""b")", R"(My Schema.A."b)"})
    EXPECT_TRUE(TableFilter(text).selects(odd)) << text;
}

TEST(ChangedFiles, OverlappingRangesAreRefused) {
  auto response = parse_json(R"({"fork": {"next_xid": 5, "next_oid": 6, "is_linear": true}, "all_blocks": false,
      "files": [{"tablespace": 1, "database": 2, "file": 3, "whole": false, "blocks": [0, 2, 7, 9]}]})");
  const ChangedFiles changes = parse_changed_files(response).value();
  EXPECT_EQ(*changes.blocks_of({1, 2, 3}), (std::vector<BlockRange>{{0, 2}, {7, 9}}));
  EXPECT_TRUE(changes.blocks_of({1, 2, 4})->empty());
  response["files"][0]["blocks"][2] = 1;
  EXPECT_FALSE(parse_changed_files(response));
}

// Both states have the table t (id, v) in the same file, of which one block has changed.
class TablePlanning : public testing::Test {
 protected:
  static constexpr uint32_t kTable = 20000, kInteger = 23, kUserType = 20001;
  static constexpr FileId kFile{1663, 5, kTable};

  TablePlanning() {
    a_.types = {{kInteger, {.output_function = "int4out"}},
                {kUserType, {.output_function = "enum_out", .labels = {{1, "x"}}}}};
    a_.relations[kTable] = {
        .name = {kTable, "public", "t"},
        .file = kFile,
        .column_count = 2,
        .columns = {{.number = 1, .name = "id", .type = kInteger}, {.number = 2, .name = "v", .type = kUserType}},
        .keys = {{.is_primary = true, .columns = {1}}}};
    b_ = a_;
  }

  RelationFacts& table_in_b() { return b_.relations[kTable]; }
  Plan plan(RowsBug bug = RowsBug::kNone) const {
    const ChangedFiles changes{
        .fork = ChangedFiles::Fork(), .all_blocks = false, .files = {{kFile, {.blocks = {{3, 4}}}}}};
    return make_plan({.a = a_,
                      .b = b_,
                      .changes = changes,
                      .matches = {{kTable, kTable, {{1, 1}, {2, 2}}}},
                      .planted_bug = bug})
        .value();
  }
  bool is_whole(RowsBug bug = RowsBug::kNone) const { return plan(bug).tables.at(0).leaves.empty(); }

  StateFacts a_, b_;
};

TEST_F(TablePlanning, AnAddedColumnOrEnumLabelNeedsOnlyTheChangedBlocks) {
  table_in_b().columns.push_back({.number = 3, .name = "c", .type = kInteger, .missing_value = "it's"});
  table_in_b().columns.push_back({.number = 4, .name = "stored", .type = kInteger, .is_stored_generated = true});
  table_in_b().columns.push_back({.number = 5, .name = "virtual", .type = kInteger, .is_virtual = true});
  b_.types[kUserType].labels[2] = "y";
  EXPECT_FALSE(is_whole());
  EXPECT_EQ(plan().tables[0].a.select_list, R"("id", "v", 'it''s'::text)");
  EXPECT_EQ(plan().tables[0].b.select_list, R"("id", "v", "c")");
}

TEST_F(TablePlanning, AnotherAccessMethodNeedsTheWholeTable) {
  a_.relations[kTable].is_heap = table_in_b().is_heap = false;
  EXPECT_TRUE(is_whole());
  EXPECT_FALSE(is_whole(RowsBug::kIgnoresAccessMethod));
}

TEST_F(TablePlanning, AnotherTablespaceNeedsTheWholeTable) {
  table_in_b().file.tablespace = 20005;
  EXPECT_TRUE(is_whole());
}

TEST_F(TablePlanning, AChangedOrCyclicCompositeTypeNeedsTheWholeTable) {
  b_.types[kUserType].parts = {{1, kUserType}};
  EXPECT_TRUE(is_whole());
  a_.types[kUserType].parts = {{1, kUserType}};
  EXPECT_TRUE(is_whole());
}

TEST_F(TablePlanning, TheKeyIsOneThatBothStatesHave) {
  a_.relations[kTable].keys.push_back({.columns = {1, 2}});
  table_in_b().keys = {{.is_primary = true, .columns = {2, 1}}};
  const DiffTable table = plan().tables[0].table;
  EXPECT_EQ(table.key, (std::vector<size_t>{1, 0}));
  EXPECT_TRUE(table.has_changed_key && !table.is_key_primary);
}

TEST_F(TablePlanning, ATableThatIsUnloggedInOneStateIsReadInNeither) {
  table_in_b().is_unlogged = true;
  const Plan result = plan();
  const TablePlan& table = result.tables.at(0);
  EXPECT_TRUE(table.a.all_rows.empty() && table.a.whole_leaves.empty() && table.b.all_rows.empty() &&
              table.leaves.empty());
  EXPECT_EQ(result.not_compared.back().kind, "unlogged_table");
}

}  // namespace
}  // namespace helium::diff::rows
