#include "diff/schema/schema_merge.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "diff/schema/testing.h"

namespace helium::diff::schema::testing {
namespace {

std::string messages(const std::vector<Problem>& problems) {
  std::string text;
  for (const Problem& problem : problems) text += problem.message;
  return text;
}

SchemaMerge merge(Catalog source, Catalog target) {
  return {compare(shop(), std::move(source)), std::move(target), kFork};
}

Catalog with_stock(const std::string& missing) {
  Catalog catalog = shop();
  catalog.objects[add_column(catalog, kTable, 3, "stock")].details["missing"] = missing;
  return catalog;
}

TEST(Migration, AViewIsDroppedAndCreatedAroundAChangeOfType) {
  Catalog b = shop();
  b.objects[kPrice].properties["type"] = "bigint";
  b.objects[kPrice].fingerprints["type"] = "20:-1";
  const Migration migration = plan_migration(compare(shop(), b));
  EXPECT_EQ(migration.before, "DROP VIEW public.v;\nALTER TABLE public.t ALTER COLUMN price TYPE bigint;\n");
  EXPECT_EQ(migration.after, "CREATE VIEW public.v AS\nSELECT price FROM public.t;\n");

  const Migration of_changed_values = plan_migration(compare(shop(), b), {.changed_columns = {kPrice}});
  EXPECT_THAT(of_changed_values.before, ::testing::HasSubstr("ALTER COLUMN price TYPE text USING"));
  EXPECT_THAT(of_changed_values.after,
              ::testing::StartsWith("ALTER TABLE public.t ALTER COLUMN price TYPE bigint USING price::text::bigint;"));
}

TEST(SchemaMerge, ChangesUseTheNamesOfTheTarget) {
  Catalog target = shop();
  target.objects[kTable].name = "u";
  target.objects[kId].name = "number";
  const SchemaMerge merged = merge(with_stock("5"), target);
  EXPECT_EQ(
      merged.migration().before,
      "ALTER TABLE public.u ADD COLUMN stock integer DEFAULT '5';\nALTER TABLE public.u ALTER COLUMN stock DROP DEFAULT;\n");
  EXPECT_EQ(merged.target_relation(16400)->columns.at("id").name, "number");
}

TEST(SchemaMerge, AChangeThatTheTargetHasIsLeftOut) {
  const SchemaMerge merged = merge(with_stock("5"), with_stock("5"));
  EXPECT_FALSE(merged.has_changes());
  EXPECT_EQ(messages(merged.conflicts()) + merged.migration().before + messages(merged.check(with_stock("5"), "")), "");
}

TEST(SchemaMerge, DifferentChangesOfOnePropertyConflict) {
  Catalog source = shop(), target = shop();
  source.objects[kTable].properties["comment"] = "a";
  target.objects[kTable].properties["comment"] = "b";
  EXPECT_EQ(messages(merge(source, target).conflicts()),
            "Both sides changed the property \"comment\" of table public.t, in different ways.");
}

TEST(SchemaMerge, TheCheckFindsMissingChangesLostObjectsAndOtherValuesInOldRows) {
  const SchemaMerge merged = merge(with_stock("5"), shop());
  EXPECT_EQ(messages(merged.check(with_stock("5"), "")), "");
  EXPECT_EQ(messages(merged.check(shop(), "")),
            "The source has column public.t.stock, but the scripts do not create it.");
  EXPECT_EQ(
      messages(merged.check(with_stock("6"), "")),
      "The existing rows got the value '5' for column public.t.stock in the source, but they get '6' in the target.");
  Catalog added_again = with_stock("5");
  added_again.objects[kPrice].number = 4;
  EXPECT_THAT(messages(merged.check(added_again, "")),
              ::testing::HasSubstr("The scripts drop column public.t.price, which the source did not drop."));
}

}  // namespace
}  // namespace helium::diff::schema::testing
