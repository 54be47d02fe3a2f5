#include "diff/schema/raw_catalog.h"

#include <gtest/gtest.h>

namespace helium::diff::schema {
namespace {

RawCatalog raw_table(Properties fields) {
  fields["relkind"] = "r";
  return {{{"table", "public.t"}, std::move(fields)}};
}

TEST(RawCatalog, APropertyThatTheScriptsLoseStopsTheMerge) {
  const RawCatalog plain = raw_table({}), changed = raw_table({{"relfuture", "1"}}), copy = changed;
  EXPECT_TRUE(check_raw_merge({plain, changed, plain, changed, nullptr, {}}).empty());
  EXPECT_TRUE(check_raw_merge({plain, plain, changed, changed, nullptr, {}}).empty());
  EXPECT_EQ(check_raw_merge({plain, changed, plain, plain, nullptr, {}}).size(), 1);
  EXPECT_EQ(check_raw_merge({changed, copy, changed, plain, nullptr, {}}).size(), 1) << "Neither side did that.";
  EXPECT_EQ(check_raw_merge({plain, {}, plain, plain, nullptr, {}}).size(), 1);
  const std::set<std::string> other = {"public.other"};
  EXPECT_TRUE(check_raw_merge({plain, changed, plain, plain, &other, {}}).empty());
}

}  // namespace
}  // namespace helium::diff::schema
