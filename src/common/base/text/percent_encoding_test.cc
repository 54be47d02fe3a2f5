// Tests percent_encode() and percent_decode().

#include "common/base/text/percent_encoding.h"

#include <gtest/gtest.h>

namespace helium {
namespace {

TEST(PercentEncoding, OnlyUnreservedCharactersStayByDefault) {
  EXPECT_EQ(percent_encode("AZaz09-._~"), "AZaz09-._~");
  EXPECT_EQ(percent_encode("a b+c/d%*\xC3\xBC"), "a%20b%2Bc%2Fd%25%2A%C3%BC");
  EXPECT_EQ(percent_encode("a/b.c", "/"), "a/b%2Ec");
}

TEST(PercentEncoding, EveryByteSurvivesARoundTrip) {
  std::string bytes;
  for (int byte = 0; byte < 256; ++byte) bytes += static_cast<char>(byte);
  EXPECT_EQ(percent_decode(percent_encode(bytes)), bytes);
  EXPECT_EQ(percent_decode("%2f+%2F"), "/+/");
}

TEST(PercentEncoding, MalformedEscapesAreRejected) {
  for (const char* text : {"%", "a%4", "%zz", "%4z", "%-1", "%+1", "% 1"}) EXPECT_FALSE(percent_decode(text)) << text;
}

}  // namespace
}  // namespace helium
