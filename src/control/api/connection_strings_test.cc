// Goal: a connection string omits TLS only for a loopback address. Method: one case for each kind of configuration.
#include "control/api/connection_strings.h"

#include <gtest/gtest.h>

namespace helium::api {
namespace {

std::string location_for(const state::ProxyConfig& proxy) {
  const std::string uri = format_connection_uri(proxy, {"ep-a", "r", "p", "db"});
  return uri.substr(uri.find('@') + 1);
}

TEST(ConnectionStrings, OnlyALoopbackAddressGoesWithoutTls) {
  state::ProxyConfig proxy;
  EXPECT_EQ(location_for(proxy), "127.0.0.1:4432/db?options=endpoint%3Dep-a");
  proxy.listen.host = "0.0.0.0";
  EXPECT_EQ(location_for(proxy), "127.0.0.1:4432/db?options=endpoint%3Dep-a");
  proxy.https_port = 443;
  EXPECT_EQ(location_for(proxy), "localhost:4432/db?options=endpoint%3Dep-a");
  proxy.listen.host = "10.0.0.7";
  EXPECT_EQ(location_for(proxy), "10.0.0.7:4432/db?sslmode=require&options=endpoint%3Dep-a");
  proxy.domain = "notlocalhost";
  EXPECT_EQ(location_for(proxy), "ep-a.notlocalhost:4432/db?sslmode=require");
  proxy.public_address = "127.example.org";
  EXPECT_EQ(location_for(proxy), "127.example.org:4432/db?sslmode=require&options=endpoint%3Dep-a");
  proxy.public_address = "127.0.0.1:15432";
  EXPECT_EQ(location_for(proxy), "127.0.0.1:15432/db?options=endpoint%3Dep-a");
}

TEST(ConnectionStrings, TheDataApiHasTheSameAddress) {
  state::ProxyConfig proxy;
  const auto url = [&] { return format_data_api_url(proxy, "ep-a", "db"); };
  EXPECT_EQ(url(), "http://localhost:4432/ep-a/db/rest/v1");
  proxy.listen.host = "10.0.0.7";
  EXPECT_EQ(url(), "https://10.0.0.7:4432/ep-a/db/rest/v1");
  proxy.domain = "notlocalhost";
  proxy.https_port = 443;
  EXPECT_EQ(url(), "https://ep-a.notlocalhost/db/rest/v1");
  proxy.public_address = "db.example";
  EXPECT_EQ(url(), "https://db.example:4432/ep-a/db/rest/v1");
  proxy.public_address = "127.0.0.1:15432";
  EXPECT_EQ(url(), "https://127.0.0.1:15432/ep-a/db/rest/v1");
}

TEST(ConnectionStrings, NamesAndPasswordsAreEncoded) {
  const ClientLogin login{"ep-a", "a b", "p&@+", "d/b"};
  EXPECT_EQ(format_connection_uri({}, login),
            "postgresql://a%20b:p%26%40%2B@127.0.0.1:4432/d%2Fb?options=endpoint%3Dep-a");
  EXPECT_EQ(format_jdbc_url({}, login),
            "jdbc:postgresql://127.0.0.1:4432/d%2Fb?options=endpoint%3Dep-a&user=a%20b&password=p%26%40%2B");
}

}  // namespace
TEST(ConnectionStrings, ListAllProxiesUnlessANameStandsForThem) {
  state::ClusterConfig config;
  config.nodes = {{.id = 1, .host = "a", .roles = state::all_node_roles()},
                  {.id = 2, .host = "b", .roles = {state::NodeRole::kProxy}},
                  {.id = 3, .host = "c", .roles = {state::NodeRole::kCompute}}};
  EXPECT_TRUE(listed_proxies(config).empty());  // They listen on loopback.
  config.proxy.listen.host = "0.0.0.0";
  EXPECT_EQ(format_connection_uri(config.proxy, {"ep-a", "r", "p", "db", listed_proxies(config)}),
            "postgresql://r:p@a:4432,b:4432/db?sslmode=require&connect_timeout=10&options=endpoint%3Dep-a");
  config.nodes[0].is_excluded = true;
  EXPECT_EQ(listed_proxies(config), (std::vector<HostPort>{{"b", 4432}, {"a", 4432}}));
  config.proxy.public_address = "db.example";
  EXPECT_TRUE(listed_proxies(config).empty());
}

}  // namespace helium::api
