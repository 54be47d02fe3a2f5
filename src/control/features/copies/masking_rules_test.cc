#include "control/features/copies/masking_rules.h"

#include <gtest/gtest.h>

namespace helium::control {
namespace {

// Returns the kind and the argument that helium_transfer gets for a rule, or "error".
std::string job_rule(const char* kind, std::optional<std::string> value, const char* function = "") {
  const Result<MaskingRule> rule = complete_masking_rule({"d", "s", "t", "c", kind, std::move(value), function});
  if (!rule) return "error";
  EXPECT_EQ(nlohmann::json(complete_masking_rule(*rule).value()), nlohmann::json(*rule)) << "a stored rule is stable";
  const nlohmann::json job = rules_for_job({*rule}).at(0);
  return job.at("kind").get<std::string>() + ":" + job.at("argument").get<std::string>();
}

TEST(MaskingRules, ValuesAreSqlOnlyWithoutAKind) {
  EXPECT_EQ(job_rule("", "'it''s'"), "constant:it's");
  EXPECT_EQ(job_rule("", "$$a$$"), "constant:a");
  EXPECT_EQ(job_rule("", "NULL"), "null:");
  EXPECT_EQ(job_rule("", "'NULL'"), "constant:NULL");
  EXPECT_EQ(job_rule("constant", "'a'"), "constant:'a'");
  EXPECT_EQ(job_rule("constant", ""), "constant:");
}

TEST(MaskingRules, TranslatesTheFunctionsOfAnonymizer) {
  EXPECT_EQ(job_rule("", {}, " anon.fake_email() "), "email:");
  EXPECT_EQ(job_rule("expression", {}, "anon.hash(c)"), "uuid:");
  const std::string noise = job_rule("", {}, "anon.dnoise(f(a, ')'), '1,5')");
  EXPECT_TRUE(noise.starts_with("expression:(f(a, ')')) + (2 * (") && noise.ends_with(") - 1) * ('1,5')::interval"))
      << noise;
  EXPECT_EQ(job_rule("", {}, "pg_catalog.md5(c)"), "expression:pg_catalog.md5(c)");
  for (const char* function : {"anon.unknown()", "anon.noise(a)", "anon.hash(a) || f(b)", "anon.fake_email"})
    EXPECT_EQ(job_rule("", {}, function), "error") << function;
}

TEST(MaskingRules, NoFunctionUsesThePredictableRandomOfPostgresql) {
  for (const char* function : {"anon.random_string(1)", "anon.random_int_between(1, 2)", "anon.random_date()",
                               "anon.random_bigint_between(1, 2)", "anon.random_date_between(a, b)",
                               "anon.random_in(a)", "anon.noise(a, 1)", "anon.dnoise(a, b)"}) {
    const std::string rule = job_rule("", {}, function);
    EXPECT_TRUE(rule.contains("gen_random_uuid()") && !rule.contains("random()")) << rule;
  }
}

TEST(MaskingRules, OnlyAKeyedHashHasAJoinGroup) {
  const Result<MaskingRule> rule = complete_masking_rule({"d", "s", "t", "c", "", {}, "anon.hash(c)", "g"});
  ASSERT_TRUE(rule);
  EXPECT_EQ(rules_for_job({nlohmann::json(*rule).get<MaskingRule>()}).at(0).at("join_group"), "g");
  EXPECT_FALSE(complete_masking_rule({"d", "s", "t", "c", "keep", {}, "", "g"}));
}

TEST(MaskingRules, RefusesRulesThatContradictThemselves) {
  for (const char* kind : {"", "constant", "expression", "keep null", "empty"})
    EXPECT_EQ(job_rule(kind, {}), "error") << kind;
  EXPECT_EQ(job_rule("keep", "a"), "error");
  EXPECT_EQ(job_rule("keep", {}, "anon.fake_email()"), "error");
  EXPECT_EQ(job_rule("", "a", "f()"), "error");
}

}  // namespace
}  // namespace helium::control
