// Goal: the rules of this library that need no cluster hold, including their limits in time.
#include <gtest/gtest.h>

#include "common/base/testing/source_dir.h"
#include "common/base/text/json.h"
#include "common/io/durable_file.h"
#include "common/object_store/memory_store.h"
#include "control/features/people/attempt_limiter.h"
#include "control/features/people/audit_log.h"
#include "control/features/people/passwords.h"
#include "control/features/people/sessions.h"
#include "control/features/people/sql_tickets.h"
#include "control/features/people/sso.h"

namespace helium::people {
namespace {

using nlohmann::json;
using namespace std::chrono_literals;

TEST(Passwords, AHashMatchesOnlyItsPassword) {
  // Computed with Python's hashlib.scrypt. Stored hashes must stay valid.
  const std::string hash = "scrypt$15$8$3$MDEyMzQ1Njc4OWFiY2RlZg==$G4W5nQ2B6hYm0OghZ5oPEuCjIl8I+Sp+hh15UA5iu+g=";
  EXPECT_EQ(matches_password(hash, "correct horse"), true);
  EXPECT_EQ(matches_password(hash, "correct horsf"), false);
  EXPECT_EQ(matches_password("", ""), false);
  EXPECT_FALSE(hash_password("too short"));
  EXPECT_FALSE(hash_password("äöüäöüäöü"));
}

// Returns the first letter of the user's role for each value of max_inherited_role, the last of which is unknown.
std::string roles_by_limit(const User& user, state::TenantConfig tenant) {
  std::string letters;
  for (const char* limit : {"member", "viewer", "none", "admin"}) {
    tenant.project.settings.max_inherited_role = limit;
    letters += user.role_in(tenant) ? role_name(*user.role_in(tenant))[0] : '-';
  }
  return letters;
}

TEST(ProjectRoles, TheHigherOfTheInheritedRoleAndTheProjectRoleCounts) {
  const state::TenantConfig tenant{.id = random_id<TenantId>()};
  const auto roles = [&](Role in_organization, std::optional<Role> in_project) {
    User user{.sso_roles = {{kDefaultOrganization, in_organization}}};
    user.set_project_role(tenant, in_project);
    return roles_by_limit(user, tenant);
  };
  EXPECT_EQ(roles(Role::kGuest, std::nullopt), "----");
  EXPECT_EQ(roles(Role::kViewer, std::nullopt), "vv--");
  EXPECT_EQ(roles(Role::kMember, std::nullopt), "mv--");
  EXPECT_EQ(roles(Role::kAdmin, Role::kViewer), "aaaa");
  EXPECT_EQ(roles(Role::kMember, Role::kViewer), "mvvv");
  EXPECT_EQ(roles(Role::kGuest, Role::kAdmin), "aaaa");
  EXPECT_EQ(roles(Role::kGuest, json("a role of a later release").get<Role>()), "----");
  EXPECT_EQ(roles_by_limit({.is_operator = true}, tenant), "aaaa");
}

TEST(ProjectRoles, ARoleCountsOnlyInItsProjectAndItsOrganization) {
  state::TenantConfig tenant{.id = random_id<TenantId>()};
  User user{.roles = {{"other", Role::kGuest}}};
  user.set_project_role(tenant, Role::kAdmin);
  EXPECT_EQ(roles_by_limit(user, tenant), "----");
  user.roles[kDefaultOrganization] = Role::kGuest;
  EXPECT_EQ(roles_by_limit(user, tenant), "aaaa");
  EXPECT_EQ(roles_by_limit(user, {.id = random_id<TenantId>()}), "----");
  tenant.project.settings.org_id = "other";
  EXPECT_EQ(roles_by_limit(user, tenant), "----");
}

using AttemptState = AttemptLimiter::State;

// Returns whether the attempt is checked without a wait. Otherwise it stays in line.
bool starts_at_once(AttemptLimiter& limiter, const AttemptLimiter::Attempt& attempt,
                    AttemptLimiter::Clock::time_point now) {
  const bool has_started = limiter.poll(limiter.arrive(attempt, now), now) == AttemptState::kStarted;
  if (has_started) limiter.finish();
  return has_started;
}

TEST(AttemptLimiter, OnlyFailuresSlowASourceDownAndOnlyWithinTheWindow) {
  const AttemptLimiter::Clock::time_point now{};
  for (const bool varies_address : {false, true}) {
    AttemptLimiter limiter({.concurrent = 1, .per_address = 2, .per_account = 2});
    int count = 0;
    const auto next = [&]() -> AttemptLimiter::Attempt {
      const std::string number = std::to_string(++count);
      return {varies_address ? "10.0.0." + number : "1::" + number, varies_address ? "ann" : number};
    };
    const AttemptLimiter::Attempt correct = next();
    ASSERT_TRUE(starts_at_once(limiter, correct, now));
    limiter.succeed(correct);
    EXPECT_TRUE(starts_at_once(limiter, next(), now) && starts_at_once(limiter, next(), now));
    for (size_t i = 0; i < AttemptLimiter::kSourcesMax + 10; ++i)
      ASSERT_TRUE(starts_at_once(limiter, {std::to_string(i)}, now));
    const uint64_t third = limiter.arrive(next(), now);
    EXPECT_EQ(limiter.poll(third, now + 1s), AttemptState::kWaiting) << "a flood of other sources lifted the limit";
    ASSERT_EQ(limiter.poll(third, now + 2s), AttemptState::kStarted);
    limiter.finish();
    EXPECT_TRUE(starts_at_once(limiter, next(), now + 15min) && starts_at_once(limiter, next(), now + 15min));
  }
}

TEST(AttemptLimiter, TheOwnerOfAnAccountGoesBeforeAFullLineOfGuesses) {
  AttemptLimiter limiter({.concurrent = 1, .per_address = 30, .per_account = 10});
  const AttemptLimiter::Clock::time_point now{};
  std::vector<uint64_t> guesses;
  for (size_t i = 0; i < AttemptLimiter::kWaitingMax; ++i)
    guesses.push_back(limiter.arrive({"10.0.0." + std::to_string(i % 4), "ann"}, now));
  ASSERT_EQ(limiter.poll(guesses[0], now), AttemptState::kStarted);
  const uint64_t last = limiter.arrive({"10.0.0.0", "ann"}, now), owner = limiter.arrive({"10.1.1.1", "ann"}, now);
  EXPECT_EQ(limiter.poll(last, now), AttemptState::kRefused);
  EXPECT_EQ(limiter.poll(owner, now + 2s), AttemptState::kWaiting) << "two checks run at the same time";
  limiter.finish();
  EXPECT_EQ(limiter.poll(guesses[1], now + 2s), AttemptState::kWaiting);
  EXPECT_EQ(limiter.poll(owner, now + 2s), AttemptState::kStarted);
}

TEST(AttemptLimiter, AnAddressGetsOnlyAPartOfTheLineAndNoAttemptWaitsForever) {
  AttemptLimiter limiter({.concurrent = 0, .per_address = 30});
  const AttemptLimiter::Clock::time_point now{};
  uint64_t waiting = 0;
  for (int i = 0; i < AttemptLimiter::kWaitingPerAddressMax; ++i) waiting = limiter.arrive({"10.0.0.1"}, now);
  EXPECT_EQ(limiter.poll(limiter.arrive({"10.0.0.1"}, now), now), AttemptState::kRefused);
  EXPECT_EQ(limiter.poll(limiter.arrive({"10.0.0.2"}, now), now), AttemptState::kWaiting);
  EXPECT_EQ(limiter.poll(waiting, now + 59s), AttemptState::kWaiting);
  EXPECT_EQ(limiter.poll(waiting, now + 60s), AttemptState::kRefused);
}

TEST(SqlTickets, ATicketWorksOnceAndExpires) {
  SqlTickets tickets;
  const SqlTickets::Clock::time_point now{};
  const std::string first = *tickets.issue("a", {.role = "ann"}, now),
                    second = *tickets.issue("a", {.role = "bob"}, now);
  EXPECT_FALSE(tickets.redeem("", now));
  EXPECT_EQ(tickets.redeem(first, now + 29s).value().role, "ann");
  EXPECT_FALSE(tickets.redeem(first, now + 29s));
  EXPECT_FALSE(tickets.redeem(second, now + 30s));
}

TEST(SqlTickets, EachHolderHasAShare) {
  SqlTickets tickets;
  const SqlTickets::Clock::time_point now{};
  for (size_t i = 0; i < SqlTickets::kTicketsPerHolder; ++i) ASSERT_TRUE(tickets.issue("a", {}, now));
  EXPECT_FALSE(tickets.issue("a", {}, now));
  EXPECT_TRUE(tickets.issue("b", {}, now));
  EXPECT_TRUE(tickets.issue("a", {}, now + 30s));
}

TEST(AuditLog, TheGoldenFileIsReadAndWrittenUnchanged) {
  const std::string line = read_text_file(source_path("tests/compat/audit_log_v1.jsonl")).value();
  const AuditEntry entry = decode_audit_entry(line).value();
  EXPECT_EQ(entry.time, 1790000000123);
  EXPECT_EQ(entry.details.at("name"), "two\nlines");
  EXPECT_EQ(encode_audit_entry(entry) + "\n", line);
  EXPECT_EQ(decode_audit_entry(R"({"time": "now"})").error().code, ErrorCode::kCorrupt);
}

TEST(AuditLog, EachCallerHasAnAllowanceOfChangesForEachHour) {
  ChangeAllowance allowance;
  EXPECT_TRUE(allowance.take("a", 2, 0) && allowance.take("a", 2, 1000));
  EXPECT_EQ(allowance.take("a", 2, 3'599'999).error().code, kTooManyRequests);
  EXPECT_TRUE(allowance.take("b", 2, 3'599'999));
  EXPECT_TRUE(allowance.take("a", 2, 3'600'000));
}

TEST(AuditLog, OnlyTheNewestEntriesStayAfterAllWereUploaded) {
  std::string dir = std::filesystem::temp_directory_path() / "helium-audit-XXXXXX";
  ::setenv("HELIUM_REPO_DIR", ::mkdtemp(dir.data()), 1);
  state::Cluster cluster = *state::Cluster::locate();
  ::unsetenv("HELIUM_REPO_DIR");
  cluster.config.cluster_id = std::string(32, 'a');
  ASSERT_TRUE(cluster.store());
  const state::UnixMillis now = state::unix_millis();
  for (int age = 5; age > 0; --age) ASSERT_TRUE(append_audit_entry(cluster, {.time = now - age, .kind = "change"}));
  const auto store = std::make_shared<MemoryStore>();
  ASSERT_TRUE(archive_audit_log(cluster, [&]() -> Result<std::shared_ptr<ObjectStore>> { return store; }, 2));
  const AuditPage page = *read_audit_log(cluster, INT64_MAX, 10, [](const AuditEntry&) { return true; });
  ASSERT_EQ(page.entries.size(), 2u);
  EXPECT_EQ(page.entries.back().time, now - 2);
  EXPECT_EQ(std::ranges::count(*store->get(store->list("audit/")->at(0).key), std::byte{'\n'}), 5);
  std::filesystem::remove_all(dir);
}

TEST(Sessions, TheConsoleUrlIsTheOriginThatABrowserSends) {
  state::ClusterConfig config;
  config.proxy.domain = "db.example.com";
  config.proxy.listen.port = 5432;
  EXPECT_EQ(console_url(config), "https://console.db.example.com:5432");
  config.proxy.https_port = 443;
  EXPECT_EQ(console_url(config), "https://console.db.example.com");
}

TEST(Oidc, EveryClaimOfAnIdTokenIsChecked) {
  const OidcClient client{.issuer = "https://id.example.com", .client_id = "helium"};
  const json valid{{"iss", client.issuer}, {"aud", "helium"}, {"exp", 1000}, {"nonce", "n"}, {"sub", "1"}};
  const auto accepts = [&](const char* patch) {
    json claims = valid;
    claims.merge_patch(parse_json(patch));
    return check_id_token(claims, client, "n", 1000).has_value();
  };
  for (const char* patch : {"{}", R"({"aud": ["helium"]})", R"({"aud": ["helium", "b"], "azp": "helium"})"})
    EXPECT_TRUE(accepts(patch)) << patch;
  for (const char* patch :
       {R"({"iss": "https://id.example.com/"})", R"({"aud": "b"})", R"({"aud": ["helium", "b"]})", R"({"azp": "b"})",
        R"({"exp": 900})", R"({"exp": "2000"})", R"({"nonce": "m"})", R"({"iss": null})", R"({"aud": null})",
        R"({"exp": null})", R"({"nonce": null})", R"({"sub": null})"})
    EXPECT_FALSE(accepts(patch)) << patch;
}

TEST(Oidc, APlainHttpProviderMustBeOnThisMachine) {
  for (const char* issuer : {"http://id.example.com", "http://localhost.example.com", "http://localhost:1@example.com"})
    EXPECT_TRUE(discover_provider(issuer).error().detail.contains("does not begin with https")) << issuer;
}

TEST(Sso, TheHighestRoleOfAnyGroupCounts) {
  const SsoSettings settings{
      .mappings = {{"dev", "a", Role::kMember}, {"*", "a", Role::kViewer}, {"ops", "b", Role::kAdmin}}};
  EXPECT_EQ(roles_of_groups(settings, json::object()), (RolesByOrganization{{"a", Role::kViewer}}));
  EXPECT_EQ(roles_of_groups(settings, {{"groups", "dev"}}), (RolesByOrganization{{"a", Role::kMember}}));
  EXPECT_EQ(roles_of_groups(settings, parse_json(R"({"groups": ["ops", "devs"]})")),
            (RolesByOrganization{{"a", Role::kViewer}, {"b", Role::kAdmin}}));
}

TEST(ConsoleUrl, HasThePortThatAContainerPublishes) {
  state::ClusterConfig config;
  config.proxy.public_address = "127.0.0.1:15432";
  EXPECT_EQ(console_url(config), "http://localhost:15432");
  config.proxy.public_address = "db.example:15432";
  EXPECT_EQ(console_url(config), "http://localhost:4432");
}

}  // namespace
}  // namespace helium::people
