#include "diff/merge/outcome.h"

#include <gtest/gtest.h>

#include <nlohmann/json.hpp>

namespace helium::diff::merge {
namespace {

TEST(MergeOutcome, ErrorsOfTheServerOrOfOtherTransactionsAreNotProblemsOfTheMerge) {
  for (const char* sqlstate : {"", "40P01", "55P03", "53100", "57P01", "XX001"}) {
    EXPECT_FALSE(explain_error({.sqlstate = sqlstate}, "write", SqlOrigin::kScript)) << sqlstate;
  }
}

TEST(MergeOutcome, OnlyTheDetailOfAProblemHasValues) {
  const Problem problem =
      explain_error({.sqlstate = "22P02", .message = "invalid: secret"}, "write", SqlOrigin::kMerge).value();
  EXPECT_EQ(problem.kind, "invalid_value");
  EXPECT_EQ(problem.message.find("secret"), std::string::npos);
  EXPECT_EQ(problem.detail, "invalid: secret");
}

TEST(MergeOutcome, ListsAreBoundedButTotalsAreComplete) {
  Outcome outcome;
  outcome.tables.resize(kMaxListEntries + 1, {.writes = {.inserted = 1}});
  const nlohmann::json json = to_json(outcome);
  EXPECT_EQ(json["tables"].size(), kMaxListEntries);
  EXPECT_EQ(json["totals"]["inserted"], kMaxListEntries + 1);
}

TEST(MergeOutcome, TextIsCutBetweenCharacters) {
  EXPECT_EQ(cut_text("aé", 2), "a");
  EXPECT_EQ(cut_text("aé", 3), "aé");
}

}  // namespace
}  // namespace helium::diff::merge
