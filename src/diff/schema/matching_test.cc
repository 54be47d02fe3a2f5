#include "diff/schema/matching.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <nlohmann/json.hpp>

#include "diff/schema/changes.h"
#include "diff/schema/sql_text.h"
#include "diff/schema/testing.h"

namespace helium::diff::schema::testing {
namespace {

using ::testing::ElementsAre;

TEST(Matching, ARenamedTableIsOneChangeAlthoughTheTextOfItsViewDiffers) {
  Catalog b = shop();
  b.objects[kTable].name = "order";
  b.objects[kView].properties["definition"] = "SELECT price FROM public.\"order\"";
  EXPECT_THAT(list_changes(compare(shop(), b)),
              ElementsAre(SchemaChange{
                  .change = "changed", .kind = "table", .name = "public.\"order\"", .old_name = "public.t"}));
  EXPECT_EQ(match(shop(), b, std::nullopt).to_b[kTable], kNone);
}

TEST(Matching, NumbersFromAfterTheForkMeanNothing) {
  Catalog a = shop(), b = shop();
  const ObjectId table = add(a, {.kind = Kind::kTable, .oid = 20000, .parent = kPublic, .name = "x"});
  const ObjectId column = add_column(a, kTable, 3, "x");
  add(b, {.kind = Kind::kTable, .oid = 20000, .parent = kPublic, .name = "y"});
  add_column(b, kTable, 3, "y");
  const ObjectId same_name = add_column(b, kTable, 4, "x");
  const Matching matching = match(a, b, kFork);
  EXPECT_EQ(matching.to_b[table], kNone);
  EXPECT_EQ(matching.to_b[column], same_name);
}

TEST(Matching, AColumnOfATransactionThatWasOpenAtTheForkIsNew) {
  Catalog a = shop(), b = shop();
  const ObjectId column = add_column(a, kTable, 3, "x");
  add_column(b, kTable, 3, "y", /*xmin=*/999);
  EXPECT_THAT(unconfirmed_writers(a, b, kFork), ElementsAre());
  EXPECT_THAT(unconfirmed_writers(b, a, kFork), ElementsAre(999));
  Fork fork = kFork;
  fork.open_xids = {999};
  EXPECT_EQ(match(a, b, fork).to_b[column], kNone);
}

TEST(Matching, AColumnThatWasDroppedAndAddedAgainIsAnotherColumn) {
  Catalog b = shop();
  b.objects[kPrice].number = 3;
  b.objects[kPrice].details["xmin"] = "2000";
  const Comparison comparison = compare(shop(), b);
  EXPECT_EQ(comparison.matching.to_b[kPrice], kNone);
  EXPECT_THAT(comparison.changed_properties(kView), ElementsAre("definition"));
}

TEST(Catalog, JsonKeepsEverythingAndInvalidReferencesAreRefused) {
  EXPECT_EQ(parse_catalog(to_json(shop())).value(), shop());
  for (const auto damage :
       {+[](Catalog& c) { c.objects[kTable].parent = kId; }, +[](Catalog& c) { c.objects[kTable].link = kTable; },
        +[](Catalog& c) { c.objects[kId].parent = kNone; },
        +[](Catalog& c) { c.objects[kView].dependencies = {99}; }}) {
    Catalog catalog = shop();
    damage(catalog);
    EXPECT_FALSE(parse_catalog(to_json(catalog)));
  }
  EXPECT_FALSE(parse_catalog(nlohmann::json::array()));
}

TEST(SqlText, OnlyTheFormsThatPostgresRewritesAreEqual) {
  EXPECT_TRUE(is_same_sql("(s = ANY ((ARRAY['a, b'::character varying, 'c'::character varying])::text[]))",
                          "(s = ANY (ARRAY[('a, b'::character varying)::text, ('c'::character varying)::text]))"));
  EXPECT_TRUE(is_same_sql("CHECK ((((a >= 1) AND (a <= 2)) AND b))", "CHECK (((a >= 1) AND (a <= 2) AND b))"));
  EXPECT_FALSE(is_same_sql("((a OR b) AND c)", "(a OR b AND c)"));
  EXPECT_FALSE(is_same_sql("'((a AND b) AND c)'", "'(a AND b AND c)'"));
}

TEST(SqlText, ANameCannotEndACommentOrBecomeAKeyWord) {
  EXPECT_EQ(comment_line("a\nDROP TABLE t;\r"), "-- a DROP TABLE t; \n");
  EXPECT_EQ(join({identifier("name"), identifier("user"), identifier("1a"), identifier("A\"")}),
            R"(name, "user", "1a", "A""")");
}

}  // namespace
}  // namespace helium::diff::schema::testing
