// Goal: the log offers only what was committed and is not merged, and it says so whenever it lacks a call.

#include "control/features/mcp/statement_log.h"

#include <gtest/gtest.h>

namespace helium::mcp {
namespace {

// The tag "error" stands for an ErrorResponse.
std::optional<std::string> repeat(const std::string& sql, std::initializer_list<std::string_view> tags,
                                  bool may_have_written = true, const SqlSession::Parameters& parameters = {}) {
  SqlResults results;
  for (const std::string_view tag : tags) results.add(tag == "error" ? 'E' : 'C', as_bytes(tag));
  return repeatable_sql(sql, parameters, results, may_have_written);
}

TEST(RepeatableSql, OnlyACallThatCommitsAllItsChangesIsRepeated) {
  EXPECT_EQ(repeat("x; \n", {"UPDATE 0"}, false), "x;");
  EXPECT_EQ(repeat("x -- y;", {"BEGIN", "ALTER TABLE", "COMMIT"}), "x -- y;\n;");
  EXPECT_EQ(repeat("x", {"SELECT 1"}), "x;");
  EXPECT_EQ(repeat("x", {"SET", "SELECT 1"}, false), "");
  EXPECT_EQ(repeat("x", {"VACUUM"}), "");
  EXPECT_EQ(repeat("x", {"DELETE 1", "error"}), "");
  EXPECT_EQ(repeat("commit", {"BEGIN", "error"}), "");
  EXPECT_EQ(repeat("x", {"BEGIN", "DELETE 1", "ROLLBACK"}), "");
  EXPECT_EQ(repeat("x", {"DELETE 1", "COMMIT", "error"}), std::nullopt);
  EXPECT_EQ(repeat("x", {"DELETE 1", "ROLLBACK", "DELETE 1"}), std::nullopt);
  EXPECT_EQ(repeat("x", {"BEGIN", "DELETE 1", "SAVEPOINT", "ROLLBACK", "COMMIT"}), std::nullopt);
  EXPECT_EQ(repeat("CALL p()", {"error"}), std::nullopt);
}

TEST(RepeatableSql, ParametersAreLoggedAndPasswordsAreNot) {
  EXPECT_EQ(repeat("x", {"INSERT 0 1"}, true, {"it's", std::nullopt, "\\"}),
            "PREPARE run_sql AS x;\nEXECUTE run_sql('it''s', NULL, E'\\\\');\nDEALLOCATE run_sql;");
  EXPECT_EQ(repeat("password", {"CREATE TABLE"}), "password;");
  for (const char* tag : {"CREATE ROLE", "ALTER ROLE", "CREATE USER MAPPING", "DO"})
    EXPECT_EQ(repeat("PassWord", {"CREATE TABLE", tag}), std::nullopt) << tag;
  EXPECT_EQ(repeat("x", {"CREATE SUBSCRIPTION"}), std::nullopt);
}

const BranchTimeline kDev{"t1", 5000};

std::string listed(const StatementLog& log, uint64_t first_lsn, const BranchTimeline& timeline = kDev) {
  const StatementLog::Listing listing = log.list(timeline, "app", {Lsn(first_lsn)});
  std::string text;
  for (const std::string& each : listing.statements) text += each.front();
  return text + (listing.is_incomplete ? " incomplete" : "");
}

TEST(StatementLog, ListsTheCallsOfOneTimelineAndDatabaseAfterTheLastMerge) {
  StatementLog log(5000);
  log.add(kDev, "app", Lsn(110), "a");
  log.add(kDev, "app", Lsn(115), "");
  log.add(kDev, "other", Lsn(115), "x");
  log.add(kDev, "app", Lsn(120), "b");
  EXPECT_EQ(listed(log, 0), "ab");
  EXPECT_EQ(listed(log, 120), "b");
  EXPECT_EQ(listed(log, 0, {"after a reset", 6000}), "");
}

TEST(StatementLog, AListIsIncompleteUntilAMergeHasPassedWhatIsMissing) {
  StatementLog restarted(5001);
  EXPECT_EQ(listed(restarted, 0), " incomplete");
  restarted.add(kDev, "app", Lsn(110), "a");
  EXPECT_EQ(listed(restarted, 0), "a incomplete");
  EXPECT_EQ(listed(restarted, 110), "a");
  restarted.add(kDev, "app", Lsn(120), std::nullopt);
  EXPECT_EQ(listed(restarted, 120), " incomplete");
  EXPECT_EQ(listed(restarted, 121), "");

  StatementLog full(0);
  full.add(kDev, "app", Lsn(110), "a");
  full.add(kDev, "app", Lsn(120), std::string(StatementLog::kBytesPerDatabase, 'b'));
  EXPECT_EQ(listed(full, 0), "b incomplete");
  for (size_t i = 0; i < StatementLog::kDatabasesMax; ++i) full.add(kDev, std::to_string(i), Lsn(130), "x");
  EXPECT_EQ(listed(full, 120), " incomplete");
}

}  // namespace
}  // namespace helium::mcp
