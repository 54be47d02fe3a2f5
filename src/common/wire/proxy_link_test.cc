#include "common/wire/proxy_link.h"

#include <gtest/gtest.h>

#include <fstream>
#include <sstream>

#include "common/base/testing/source_dir.h"
#include "common/wire/route.h"

namespace helium::wire {
namespace {

std::string golden_text(const std::string& name) {
  std::ostringstream text;
  text << std::ifstream(source_path("tests/compat/" + name)).rdbuf();
  return text.str();
}

const LinkRole kAnn{"616e6e", 16384, 1'800'000'000, "SCRAM-SHA-256$4096:c2FsdA==$a:b"};

TEST(ProxyLink, TheGoldenLinesAreReadHoweverTheyAreCut) {
  const std::vector<LinkMessage> messages{
      LinkOpen{55432, "de20"}, LinkRoleRequest{hex_name("ann")}, kAnn, LinkFailed{}, LinkQuiesce{7}, LinkVote{7, true},
      LinkVote{7, false}};
  std::string written, read, received;
  for (const LinkMessage& message : messages) written += encode_link_message(message);
  EXPECT_EQ(written, golden_text("proxy_link_v1.txt"));
  for (const char byte : written) {
    if (const auto message = take_link_message(received += byte).value()) read += encode_link_message(*message);
  }
  EXPECT_EQ(read, written);
}

TEST(ProxyLink, NonCanonicalLinesAreRefused) {
  for (std::string line : {"\n", "ask 61';--\n", "open 65536 de\n", "agree\n", "agree 1 2\n", "agree -1\n", "stop\n"})
    EXPECT_FALSE(take_link_message(line)) << line;
  std::string endless(kLinkLineBytes, 'a');
  EXPECT_FALSE(take_link_message(endless));
}

TEST(ProxyLink, ACopyOfRolesMustBeCompleteAndOfTheSameTimeline) {
  const std::string copy = golden_text("roles_copy_v1.txt");
  EXPECT_EQ(copy, encode_roles_copy("de20", {kAnn}));
  EXPECT_EQ(find_in_roles_copy(copy, "de20", kAnn.name).value().verifier, kAnn.verifier);
  EXPECT_EQ(find_in_roles_copy(copy, "de20", hex_name("an")).value().oid, 0u);
  EXPECT_FALSE(find_in_roles_copy(copy, "de2", kAnn.name));
  for (size_t size = 0; size < copy.size(); ++size)
    EXPECT_FALSE(find_in_roles_copy(copy.substr(0, size), "de20", kAnn.name));
}

TEST(ProxyLink, ASuperuserIsMarkedOnTheLinkAndInTheCopy) {
  LinkRole boss = kAnn;
  boss.is_superuser = true;
  const std::string copy = golden_text("roles_copy_superuser_v1.txt");
  EXPECT_EQ(copy, encode_roles_copy("de20", {boss}));
  EXPECT_TRUE(find_in_roles_copy(copy, "de20", boss.name).value().is_superuser);
  EXPECT_FALSE(find_in_roles_copy(golden_text("roles_copy_v1.txt"), "de20", boss.name).value().is_superuser);
}

TEST(Route, TheGoldenOneIsRead) {
  const Route route{"main", "p", "br-a", "de20", "ep-a", {"10.0.0.0/9"}, false, true};
  EXPECT_EQ(parse_route(golden_text("route_v1.json")).value(), route);
  EXPECT_EQ(encode_route(route), golden_text("route_v1.json"));
  EXPECT_FALSE(parse_route("{}"));
}

TEST(Route, TheGoldenOneWithOptionalFieldsIsRead) {
  Route route = parse_route(golden_text("route_v1.json")).value();
  route.pg_version = 18;
  route.pending_roles = {hex_name("ann")};
  route.pending_databases = {hex_name("db")};
  route.past_for_all_roles = true;
  EXPECT_EQ(parse_route(golden_text("route_v2.json")).value(), route);
  EXPECT_EQ(encode_route(route), golden_text("route_v2.json"));
}

TEST(Route, AllowsWhatItsListNamesAndNothingElse) {
  const Route route{.allowed_ips = {"10.1.0.0/9", "192.168.0.5-192.168.1.2", "2001:db8::/33", "8.8.8.8", "nonsense"}};
  for (const char* in : {"10.0.0.0", "10.127.255.255", "192.168.0.200", "2001:db8:7fff::1", "::ffff:8.8.8.8"})
    EXPECT_TRUE(route.allows(parse_ip_range(in).value().first)) << in;
  for (const char* out : {"10.128.0.0", "9.255.255.255", "192.168.1.3", "2001:db8:8000::", "::8.8.8.8"})
    EXPECT_FALSE(route.allows(parse_ip_range(out).value().first)) << out;
  for (const char* bad : {"", "10", "10.0.0.0/", "10.0.0.0/33", "10.0.0.0/-1", "10.0.0.2-10.0.0.1", "::/129"})
    EXPECT_FALSE(parse_ip_range(bad)) << bad;
}

}  // namespace
}  // namespace helium::wire
