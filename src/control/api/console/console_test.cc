// Goal: only the console's names pass the Host check.
#include <gtest/gtest.h>

#include "control/api/console/site.h"

namespace helium::api {
namespace {

TEST(ConsoleSite, OnlyItsOwnHostNamesPass) {
  for (const char* host : {"localhost", "LocalHost:4432", "[::1]", "[::1]:1", "127.0.0.1", "console.db.test:443"})
    EXPECT_TRUE(is_console_host(host, "db.test")) << host;
  for (const char* host : {"", "localhost.evil.test", "console.db.test.evil.test", "localhost:1; script-src *"})
    EXPECT_FALSE(is_console_host(host, "db.test")) << host;
}

}  // namespace
}  // namespace helium::api
