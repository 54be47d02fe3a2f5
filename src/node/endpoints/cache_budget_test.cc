#include "node/endpoints/cache_budget.h"

#include <gtest/gtest.h>

namespace helium::node {
namespace {

TEST(SavedCacheBudget, RemovesTheOldestCachesAndThoseWithUnloggedTablesLast) {
  using Names = std::vector<std::string>;
  const SavedCaches caches{{"new", {10, false, 3}}, {"old", {10, false, 2}}, {"unlogged", {10, true, 1}}};
  EXPECT_EQ(choose_caches_to_remove(caches, 30, true), Names());
  EXPECT_EQ(choose_caches_to_remove(caches, 29, true), Names{"old"});
  EXPECT_EQ(choose_caches_to_remove(caches, 0, true), (Names{"old", "new", "unlogged"}));
  EXPECT_EQ(choose_caches_to_remove(caches, 0, false), (Names{"old", "new"}));
}

}  // namespace
}  // namespace helium::node
