// Goal: a bundle loses the secrets, and still has what explains a failure. Method: texts that contain "hunter2".
#include "cli/offline/bundle/redaction.h"

#include <gtest/gtest.h>

#include "common/base/text/json.h"

namespace helium::cli {
namespace {

TEST(Redactor, RemovesSecretsFromLinesAndFromFields) {
  const Redactor redactor({"", "my hunter2"});
  for (const std::string text :
       {"it is my hunter2", "host=a password = hunter2", "PASSWORD 'a hunter2'", "Authorization: Bearer hunter2",
        "postgresql://me:a/@hunter2@host/db", "POST https://hooks.test/v1/hunter2 failed", "http://a/v1/x?k=hunter2",
        "AWS_SECRET_ACCESS_KEY=hunter2", "(helium_join_hunter2)", "SCRAM-SHA-256$4096:a$b:hunter2",
        "eyJhbGc.e30.hunter2", "aBcDeFgHiJkL/hunter2", "-----BEGIN KEY-----\nhunter2\n-----END KEY-----",
        "invalid input: \"a\" hunter2\"", "Key (a)=(hunter2) exists", "failed: ERROR:  hunter2\nLINE 1: hunter2",
        "last lines of its log:\nhunter2\n\thunter2 LOG:  redo done"}) {
    EXPECT_FALSE(redactor.daemon_log(text).contains("hunter2")) << text;
    EXPECT_FALSE(redactor.daemon_log(R"({"ts":"","error":)" + nlohmann::json(text).dump() + "}").contains("hunter2"))
        << text;
  }
}

TEST(Redactor, LeavesOnlyKnownMessagesOfPostgres) {
  const std::string known = "12:00 [7] ERROR:  could not read block 3 in file \"base/5/16384\": Input/output error\n";
  EXPECT_EQ(
      Redactor({}).postgres_log(
          known +
          "STATEMENT:  shutting down hunter2\n\thunter2\nhunter2\nLOG:  hunter2\nERROR:  syntax error at \"hunter2\n"),
      known + "STATEMENT:  [removed]\n[removed]\nLOG:  [removed]\nERROR:  syntax error at [removed]\n");
}

TEST(Redactor, LeavesIdsPositionsAndQuantities) {
  const std::string line = "GET http://a:9898/v1/tenant/0123456789abcdef0123456789abcdef: branch 'main' at 0/16B3740\n";
  EXPECT_EQ(Redactor({}).daemon_log(line), line);
  const auto document = parse_json(R"([{"input":"x","settings":{"app.x":"hunter2","work_mem":"4MB"}}])");
  EXPECT_EQ(Redactor({}).document(document).dump(),
            R"([{"input":"[removed]","settings":{"app.x":"[removed]","work_mem":"4MB"}}])");
}

}  // namespace
}  // namespace helium::cli
