// Goal: typos get a suggestion, and dissimilar words do not.

#include "common/state/suggest.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace helium::state {
namespace {

using testing::ElementsAre;
using testing::IsEmpty;

TEST(Suggest, DistanceCountsLettersAndSwaps) {
  EXPECT_EQ(edit_distance("start", "start"), 0u);
  EXPECT_EQ(edit_distance("", "abc"), 3u);
  EXPECT_EQ(edit_distance("stat", "start"), 1u);
  EXPECT_EQ(edit_distance("satrt", "start"), 1u);
  EXPECT_EQ(edit_distance("kitten", "sitting"), 3u);
}

TEST(Suggest, SimilarWordsComeNearestFirst) {
  const std::vector<std::string> words{"init",     "start",    "stop",       "tenant",
                                       "timeline", "endpoint", "pageserver", "safekeeper"};
  EXPECT_THAT(similar_words("strat", words), ElementsAre("start"));
  EXPECT_THAT(similar_words("endpiont", words), ElementsAre("endpoint"));
  EXPECT_THAT(similar_words("safe", words), ElementsAre("safekeeper"));
  EXPECT_THAT(similar_words("psql", words), IsEmpty());
  EXPECT_THAT(similar_words("xyz", words), IsEmpty());
}

TEST(Suggest, ACommandIsFoundByItsLastWord) {
  const std::vector<std::string> paths{"start",       "timeline branch", "timeline list",
                                       "tenant list", "endpoint list",   "safekeeper list"};
  EXPECT_THAT(similar_commands("branch", paths), ElementsAre("timeline branch"));
  EXPECT_THAT(similar_commands("list", paths), ElementsAre("timeline list", "tenant list", "endpoint list"));
}

TEST(Suggest, Alternatives) {
  EXPECT_EQ(join_alternatives({"a"}), "'a'");
  EXPECT_EQ(join_alternatives({"a", "b", "c"}), "'a', 'b' or 'c'");
}

}  // namespace
}  // namespace helium::state
