#include "diff/merge/user_sql.h"

#include <gtest/gtest.h>

namespace helium::diff::merge {
namespace {

TEST(UserSql, RemovesBeginAndCommitAndKeepsTheLines) {
  EXPECT_EQ(without_begin_and_commit("BEGIN;\nSELECT 1;\nCommit /* x */ work"),
            "     ;\nSELECT 1;\n                   ");
}

TEST(UserSql, LeavesConstantsCommentsAndOtherStatementsAlone) {
  for (const std::string sql :
       {"SELECT ';COMMIT;'", "SELECT E'\\';COMMIT;'", "SELECT \";COMMIT;\"", "DO $a$ BEGIN; $$;COMMIT; $a$",
        "SELECT 1 -- ;COMMIT;", "SELECT /* /* */ ;COMMIT; */ 1", "COMMIT PREPARED 'x'", "COMMIT AND CHAIN", "ROLLBACK",
        "BEGIN ISOLATION LEVEL SERIALIZABLE", "SELECT '", "SELECT $a$", "/*", ""})
    EXPECT_EQ(without_begin_and_commit(sql), sql);
}

}  // namespace
}  // namespace helium::diff::merge
