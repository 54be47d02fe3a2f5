// Tests parse_target().

#include "common/http/target.h"

#include <gtest/gtest.h>

namespace helium::http {
namespace {

TEST(HttpTarget, SegmentsAndParametersAreDecoded) {
  const Result<Target> target = parse_target("/a/b%2Fc/d+e?x=1+2%2B3&y=a&y=b&z");
  ASSERT_TRUE(target);
  EXPECT_EQ(target->path, (std::vector<std::string>{"a", "b/c", "d+e"}));
  EXPECT_EQ(target->query, (std::map<std::string, std::string>{{"x", "1 2+3"}, {"y", "a,b"}, {"z", ""}}));
}

TEST(HttpTarget, AmbiguousTargetsAreRejected) {
  for (const char* text : {"", "a", "http://a/", "/a/../b", "/.", "/%2e%2E", "/%00", "/?a=%00", "/%", "/?%4"}) {
    EXPECT_FALSE(parse_target(text)) << text;
  }
}

}  // namespace
}  // namespace helium::http
