// Tests the addresses at which local clients reach the user-facing daemons.

#include "node/daemons/front.h"

#include <gtest/gtest.h>

namespace helium::node {
namespace {

TEST(Front, ClientsUseLoopbackOnlyInPlaceOfTheWildcardAddress) {
  state::ClusterConfig config;
  config.control.listen = {.port = 8000, .http_port = 8001, .host = "0.0.0.0"};
  EXPECT_EQ(api_url(config), "http://127.0.0.1:8000/api/v2");
  config.control.listen.host = "10.1.2.3";
  EXPECT_EQ(api_url(config), "http://10.1.2.3:8000/api/v2");
}

}  // namespace
}  // namespace helium::node
