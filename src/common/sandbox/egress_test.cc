#include "common/sandbox/egress.h"

#include <gtest/gtest.h>

namespace helium::sandbox {
namespace {

// tests/integration/sandbox checks with real packets what the rules allow.
TEST(Egress, ParsesNetworksAndPorts) {
  EXPECT_TRUE(parse_egress("none")->is_none());
  const Result<Egress> egress = parse_egress("10.1.0.0/16, public,10.0.0.7:5432,[fd00::/112]:443,fd00::7");
  ASSERT_TRUE(egress);
  EXPECT_TRUE(egress->allows_public);
  const std::string rules = egress_rules(*egress, {}, 0);
  for (const char* rule : {"ip daddr 10.1.0.0-10.1.255.255 accept", "ip daddr 10.0.0.7 tcp dport 5432 accept",
                           "ip6 daddr fd00::-fd00::ffff tcp dport 443 accept", "ip6 daddr fd00::7 accept"})
    EXPECT_TRUE(rules.contains(rule)) << rule;
}

TEST(Egress, RefusesMalformedPolicies) {
  for (const char* text : {"", "all", "127.0.0.1:80", "::1", "none,public", "public,", "example.org:443", "10.0.0.1:0",
                           "10.0.0.1:65536", "10.0.0.0/33", "::1-10.0.0.1", "10.0.0.1 accept"})
    EXPECT_FALSE(parse_egress(text)) << text;
}

}  // namespace
}  // namespace helium::sandbox
