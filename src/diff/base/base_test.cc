// tests/integration/changes tests the session against real servers.

#include <gtest/gtest.h>

#include <nlohmann/json.hpp>

#include "diff/base/job.h"
#include "diff/base/quote.h"
#include "diff/base/session.h"

namespace helium::diff {
namespace {

TEST(Quote, NoNameOrValueCanEndItsQuotes) {
  EXPECT_EQ(quote_qualified("a.b", "x\"; DROP"), R"("a.b"."x""; DROP")");
  EXPECT_EQ(quote_literal("it's"), "'it''s'");
  EXPECT_EQ(quote_literal("\\'"), R"(E'\\''')");
  EXPECT_EQ(quote_literal(std::nullopt), "NULL");
  EXPECT_EQ(array_text({"", "NULL", "a\",\\"}), R"({"","NULL","a\",\\"})");
  EXPECT_EQ(array_text({}), "{}");
}

TEST(Row, MissingColumnsAndWrongTextGiveDefaults) {
  const Row row{{"-7", std::nullopt, "t", "x"}};
  EXPECT_EQ(row.number(0), -7);
  EXPECT_TRUE(row.is_null(1) && row.is_null(9) && row.boolean(2));
  EXPECT_EQ(row.number(3), 0);
  EXPECT_EQ(row.text(9), "");
}

TEST(Job, TheLastLineIsValidJsonWithoutTheDetail) {
  const Error error{.code = ErrorCode::kNotFound, .message = "bad \xff\n", .detail = "secret", .hint = "Retry."};
  EXPECT_EQ(outcome_line(fail(error)), R"({"error":{"code":"not found","hint":"Retry.","message":"bad �\n"}})");
  EXPECT_EQ(outcome_line(nlohmann::json{{"n", 1}}), R"({"result":{"n":1}})");
}

TEST(Session, TheNameOfADatabaseCannotRedirectTheConnection) {
  const auto session = Session::connect({{"dbname", "port=2"}, {"host", "/nonexistent"}});
  ASSERT_FALSE(session);
  EXPECT_EQ(session.error().code, ErrorCode::kUnavailable);
  EXPECT_EQ(session.error().message.find(".s.PGSQL.2\""), std::string::npos) << session.error().message;
  EXPECT_EQ(Session::connect(7).error().code, ErrorCode::kInvalid);
}

}  // namespace
}  // namespace helium::diff
