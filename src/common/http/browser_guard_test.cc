#include "common/http/browser_guard.h"

#include <gtest/gtest.h>

namespace helium::http {
namespace {

TEST(BrowserGuard, OnlyIpAddressesAndTheServersOwnNamesAreAccepted) {
  for (const char* own : {"", "127.0.0.1", "127.0.0.1:9898", "[::1]:9898", "[::1]", "10.1.2.3:80", "localhost",
                          "LocalHost:9898", "store.example:9898", "Box7", "box7:1"}) {
    EXPECT_TRUE(is_own_host(own, "store.example", "box7")) << own;
  }
  for (const char* foreign :
       {"evil.example", "evil.example:9898", "127.0.0.1.evil.example:9898", "localhost.evil.example",
        "box7.evil.example", "[evil.example]:1", "[", ":9898", "1.2.3", "0x7f000001"}) {
    EXPECT_FALSE(is_own_host(foreign, "store.example", "box7")) << foreign;
  }
  EXPECT_FALSE(is_own_host(":80", "127.0.0.1", "")) << "an empty host must not match an empty machine name";
}

TEST(BrowserGuard, OnlyTheServersOwnOriginIsAccepted) {
  EXPECT_FALSE(is_foreign_origin("", "127.0.0.1:9898"));
  EXPECT_FALSE(is_foreign_origin("http://127.0.0.1:9898", "127.0.0.1:9898"));
  EXPECT_FALSE(is_foreign_origin("http://LOCALHOST:9898", "localhost:9898"));
  for (const char* foreign : {"http://evil.example", "null", "http://127.0.0.1:8000", "http://127.0.0.1:98989",
                              "https://127.0.0.1:9898", "file://", "http://"}) {
    EXPECT_TRUE(is_foreign_origin(foreign, "127.0.0.1:9898")) << foreign;
  }
}

}  // namespace
}  // namespace helium::http
