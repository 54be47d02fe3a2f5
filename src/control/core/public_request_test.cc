// Goal: a tenant's URL cannot make the control plane send a request into the operator's networks.

#include "control/core/public_request.h"

#include <gtest/gtest.h>

namespace helium::control {
namespace {

TEST(PublicAddress, ExcludesEveryKindOfLocalAddress) {
  const auto is_public = [](const char* text) { return is_public_address(wire::parse_ip_range(text).value().first); };
  for (const char* text : {"1.1.1.1", "172.32.0.1", "223.255.255.255", "2606:4700::1111"})
    EXPECT_TRUE(is_public(text)) << text;
  for (const char* text : {"0.0.0.0", "127.0.0.53", "10.1.2.3", "100.100.100.200", "169.254.169.254", "172.31.255.255",
                           "192.168.1.1", "255.255.255.255", "::", "::1", "::ffff:127.0.0.1", "fe80::1",
                           "fd00:ec2::254", "64:ff9b::7f00:1", "2002:7f00:1::", "ff02::1"})
    EXPECT_FALSE(is_public(text)) << text;
}

}  // namespace
}  // namespace helium::control
