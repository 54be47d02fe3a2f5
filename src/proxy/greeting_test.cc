#include "proxy/greeting.h"

#include <gtest/gtest.h>

namespace helium::proxy {
namespace {

Verdict<Greeting> greeting_of(std::string_view host, const std::string& user, const std::string& options = "") {
  return read_greeting(host, 0, {{"user", user}, {"options", options}});
}

TEST(Greeting, AnEndpointIsNamedInFourWays) {
  for (const auto& greeting : {greeting_of("EP-a-pooler.x.org", "ann"), greeting_of("localhost", "ann", "endpoint=ep-a"),
                               greeting_of("", "ann@ep-a"), greeting_of("ep-a.x", "ann@ep-a-pooler", "project=ep-a")}) {
    EXPECT_EQ(greeting.value().target.id, "ep-a");
    EXPECT_EQ(greeting->parameters, (std::map<std::string, std::string>{{"user", "ann"}, {"options", ""}}));
  }
  Target target;
  EXPECT_EQ(take_endpoint_from_password("endpoint=ep-a;se;cret", target).value(), "se;cret");
  EXPECT_EQ(target.id, "ep-a");
}

TEST(Greeting, WhatIsForPostgresStaysAsItWas) {
  const Greeting greeting = greeting_of("", "ann@ep-corp.org", R"(-c a=b\ endpoint=ep-b endpoint=ep-a -c c=\)").value();
  EXPECT_EQ(greeting.parameters.at("options"), R"(-c a=b\ endpoint=ep-b -c c=\)");
  EXPECT_EQ(greeting.role, "ann@ep-corp.org");
}

TEST(Greeting, WhatIsAmbiguousOrDangerousIsRefused) {
  for (const char* options : {"endpoint=ep-b", "endpoint=ep-a/../x", "endpoint=", "neon_lsn:0/1"})
    EXPECT_FALSE(greeting_of("ep-a", "ann", options)) << options;
  for (const char* options : {"", "neon_lsn:x", "neon_timestamp:2026-01-01", "neon_lsn:0/1 neon_timestamp:2026-01-01T00:00:00Z"})
    EXPECT_FALSE(greeting_of("br-a", "ann", options)) << options;
  for (const char* user : {"", "@ep-a", "cloud_admin", "cloud_admin@ep-a", "helium_x", "ann@ep-b"})
    EXPECT_FALSE(greeting_of("ep-a", user));
  EXPECT_FALSE(greeting_of("ep-a", std::string(64, 'a')));
  EXPECT_EQ(greeting_of("br-a", "ann", "neon_lsn:0/0ab").value().target.lsn, "0/AB");
}

TEST(Greeting, ALaterProtocolIsNegotiatedDown) {
  using namespace std::literals;
  const Greeting greeting = read_greeting("ep-a", 2, {{"user", "ann"}, {"_pq_.x", "1"}}).value();
  EXPECT_EQ(as_text(greeting.negotiation), "v\0\0\0\x13\0\3\0\0\0\0\0\1_pq_.x\0"sv);
  EXPECT_EQ(greeting.parameters.size(), 1u);
}

TEST(Greeting, PasswordsArePreparedAsTheRfcSays) {
  EXPECT_EQ(sasl_prepared("I\u00adX\u2168"), "IXIX");
  for (const char* kept : {"plain", "\u2168\a", "\xff\xfe", "\u00ad"}) EXPECT_EQ(sasl_prepared(kept), kept);
}

}  // namespace
}  // namespace helium::proxy
