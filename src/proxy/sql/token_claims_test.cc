// Goal: a token is accepted only for its period, audience and role, and its holder can only read and change rows.

#include "proxy/sql/token_claims.h"

#include <gtest/gtest.h>

#include <string>
#include "common/base/text/json.h"

namespace helium::proxy {
namespace {

TEST(TokenClaims, ThePeriodAndTheAudienceAreChecked) {
  const auto is_valid = [](const char* claims, const char* audience) {
    return check_token_claims(parse_json(claims), {"", audience, {}}, 1000).has_value();
  };
  for (const char* claims : {R"({"exp":970})", R"({"exp":2e3,"nbf":1030})", R"({"exp":1000,"aud":"any"})"})
    EXPECT_TRUE(is_valid(claims, "")) << claims;
  for (const char* claims : {"{}", R"({"exp":969})", R"({"exp":"2000"})", R"({"exp":2000,"nbf":1031})"})
    EXPECT_FALSE(is_valid(claims, "")) << claims;
  for (const char* claims : {R"({"exp":1000,"aud":"shop"})", R"({"exp":1000,"aud":["other","shop"]})"})
    EXPECT_TRUE(is_valid(claims, "shop")) << claims;
  for (const char* claims : {R"({"exp":1000})", R"({"exp":1000,"aud":"shops"})", R"({"exp":1000,"aud":{"a":"shop"}})"})
    EXPECT_FALSE(is_valid(claims, "shop")) << claims;
}

TEST(TokenClaims, APathLeadsOnlyToAString) {
  const nlohmann::json claims = parse_json(R"({"role":"a","app":{"role":"b"},"list":["c"],"n":1})");
  EXPECT_EQ(claim_at(claims, ".role"), "a");
  EXPECT_EQ(claim_at(claims, ".app.role"), "b");
  for (const char* path : {"", ".app", ".list", ".list.0", ".n", ".role.role", ".none"})
    EXPECT_EQ(claim_at(claims, path), "") << path;
}

TEST(TokenClaims, ATokenThatNamesARoleCannotUseAnother) {
  const wire::TokenIssuer issuer{"", "", {"member", "guest"}};
  const wire::TokenAccess access{{issuer}, {}, {{"member", ""}, {"guest", ""}, {"staff", ""}}};
  const auto role = [&](const char* requested, const char* claimed) {
    return choose_token_role(access, issuer, requested, claimed).value_or("refused");
  };
  EXPECT_EQ(role("", ""), "member");
  EXPECT_EQ(role("", "guest"), "guest");
  EXPECT_EQ(role("guest", ""), "guest");
  EXPECT_EQ(role("guest", "guest"), "guest");
  EXPECT_EQ(role("member", "editor"), "member");  // Some providers use the claim for the application's own roles.
  EXPECT_EQ(role("member", "guest"), "refused");
  EXPECT_EQ(role("staff", ""), "refused");
  EXPECT_EQ(role("", "staff"), "refused");
  EXPECT_EQ(role("", "editor"), "refused");
}

TEST(TokenClaims, TheSignatureDependsOnTheClaimsAndOnBothHalvesOfTheKey) {
  const nlohmann::json claims{{"sub", "é"}};
  const std::string key(wire::kClaimsKeyBytes, 'k');
  const SqlStatement statement = claims_statement(claims, key);
  EXPECT_EQ(statement.parameters.at(0), R"({"sub":"\u00e9"})");
  for (const SqlStatement& other :
       {claims_statement({{"sub", "e"}}, key), claims_statement(claims, "x" + key.substr(1)),
        claims_statement(claims, key.substr(1) + "x")})
    EXPECT_NE(other.parameters.at(1), statement.parameters.at(1));
}

TEST(TokenClaims, OnlyCommandsOnRowsAreAllowed) {
  for (const char* sql : {"SELECT 1", " (select*from t)", "-- a\nWITH a AS (SELECT) TABLE a", "/* /* a */ b */Insert",
                          "/**/UPDATE", "DELETE", "MERGE", "VALUES(1)"})
    EXPECT_TRUE(is_allowed_with_token(sql)) << sql;
  for (const char* sql : {"", "COMMIT", "PREPARE TRANSACTION 'a'", "CREATE TABLE t AS SELECT", "DO ''", ";COMMIT",
                          "/* /* */ SELECT */ COMMIT", "/*/ SELECT */ END", "--\rCOMMIT --\nSELECT", "-- SELECT",
                          "/* -- */ COMMIT\n*/ SELECT", "/* SELECT"})
    EXPECT_FALSE(is_allowed_with_token(sql)) << sql;
}

}  // namespace
}  // namespace helium::proxy
