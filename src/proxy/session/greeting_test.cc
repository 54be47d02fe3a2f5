#include "proxy/session/greeting.h"

#include <gtest/gtest.h>

namespace helium::proxy {
namespace {

ClientResult<Greeting> greeting_of(std::string_view host, const std::string& user, const std::string& options = "") {
  return read_greeting(host, 0, {{"user", user}, {"options", options}});
}

TEST(Greeting, AnEndpointIsNamedInFourWays) {
  for (const auto& greeting :
       {greeting_of("EP-a-pooler.x.org", "ann"), greeting_of("localhost", "ann", "endpoint=ep-a"),
        greeting_of("", "ann@ep-a"), greeting_of("ep-a.x", "ann@ep-a-pooler", "project=ep-a")}) {
    EXPECT_EQ(greeting.value().target.id, "ep-a");
    EXPECT_EQ(greeting->parameters, (StartupParameters{{"user", "ann"}}));
  }
  Target target;
  EXPECT_EQ(take_endpoint_from_password("endpoint=ep-a;se;cret", target).value(), "se;cret");
  EXPECT_EQ(target.id, "ep-a");
}

TEST(Greeting, PostgresParametersAreUnchanged) {
  const Greeting greeting = greeting_of("", "ann@ep-corp.org", R"(-c a=b\ endpoint=ep-b endpoint=ep-a -c c=\)").value();
  EXPECT_EQ(greeting.parameters.at(1).second, R"(-c a=b\ endpoint=ep-b -c c=\)");
  EXPECT_EQ(greeting.role, "ann@ep-corp.org");
}

TEST(Greeting, WhatIsAmbiguousOrDangerousIsRefused) {
  for (const char* options : {"endpoint=ep-b", "endpoint=ep-a/../x", "endpoint=", "neon_lsn:0/1"})
    EXPECT_FALSE(greeting_of("ep-a", "ann", options)) << options;
  for (const char* options :
       {"", "neon_lsn:x", "neon_timestamp:2026-01-01", "neon_lsn:0/1 neon_timestamp:2026-01-01T00:00:00Z"})
    EXPECT_FALSE(greeting_of("br-a", "ann", options)) << options;
  for (const char* user : {"", "@ep-a", "cloud_admin", "cloud_admin@ep-a", "helium_x", "ann@ep-b"})
    EXPECT_FALSE(greeting_of("ep-a", user));
  EXPECT_EQ(greeting_of("br-a", "ann", "neon_lsn:0/0ab").value().target.lsn, "0/AB");
}

TEST(Greeting, OptionsAreSplitAtEveryKindOfSpace) {
  const Greeting greeting = greeting_of("", "ann", "-ca=b\tendpoint=ep-a\n-cc=d").value();
  EXPECT_EQ(greeting.target.id, "ep-a");
  EXPECT_EQ(greeting.parameters.at(1).second, "-ca=b\t-cc=d");
}

TEST(Greeting, ParametersKeepTheirOrderAndOnlyTheCheckedUserIsPassedOn) {
  const StartupParameters sent{
      {"user", "cloud_admin"}, {"z", "1"}, {"a", "2"}, {"z", "3"}, {"user", std::string(70, 'a')}};
  const Greeting greeting = read_greeting("ep-a", 0, sent).value();
  const std::string role(63, 'a');
  EXPECT_EQ(greeting.role, role);
  EXPECT_EQ(greeting.database, role);
  const Bytes packet = encode_startup(greeting);
  EXPECT_EQ(startup_parameters(as_text(packet).substr(4)),
            (StartupParameters{{"user", role}, {"z", "1"}, {"a", "2"}, {"z", "3"}}));
}

TEST(Greeting, TheProtocolIsNegotiatedAsThatPostgresWould) {
  using namespace std::literals;
  Greeting greeting = read_greeting("ep-a", 2, {{"user", "ann"}, {"_pq_.x", "1"}}).value();
  EXPECT_EQ(greeting.parameters.size(), 1u);
  EXPECT_EQ(as_text(negotiate(greeting, 18)), "v\0\0\0\x13\0\3\0\2\0\0\0\1_pq_.x\0"sv);
  greeting.extensions.clear();
  EXPECT_TRUE(negotiate(greeting, 18).empty());
  EXPECT_EQ(as_text(negotiate(greeting, 17)), "v\0\0\0\x0c\0\3\0\0\0\0\0\0"sv);
  EXPECT_EQ(greeting.minor_version, 0);
}

TEST(Greeting, PasswordsAreNormalizedWithSaslPrep) {
  EXPECT_EQ(sasl_prepared("I\u00adX\u2168"), "IXIX");
  for (const char* unchanged : {"plain", "\u2168\a", "\xff\xfe", "\u00ad"})
    EXPECT_EQ(sasl_prepared(unchanged), unchanged);
}

}  // namespace
}  // namespace helium::proxy
