#include "common/base/quantity.h"

#include <gtest/gtest.h>

#include "common/base/timestamp.h"

namespace helium {
namespace {

TEST(Quantity, NeedsItsUnit) {
  EXPECT_EQ(format_size(*parse_size("1536MB")), "1.5 GB");
  EXPECT_EQ(format_duration(*parse_duration("2160 min")), "36h");
  EXPECT_EQ(*parse_duration("0"), 0u);
  for (const char* text : {"", "7", "-1d", "1.5d", "d", "7m", "999999999999999999d"})
    EXPECT_FALSE(parse_duration(text)) << text;
}

TEST(Timestamp, NeedsItsZone) {
  for (const char* text : {"2026-11-22 06:00:00.25+01", "2026-11-22 05:00:00.25 UTC", "2026-11-22T05:00:00.250000999Z",
                           "2026-11-21 23:30:00.25 -05:30"}) {
    EXPECT_EQ(format_timestamp(parse_timestamp(text).value_or(Timestamp())), "2026-11-22 05:00:00.250000+00") << text;
  }
  for (const char* text : {"", "yesterday", "2026-11-22 06:00:00", "2026-02-30 06:00:00Z", "2026-11-22 06:00:00+00 x"})
    EXPECT_FALSE(parse_timestamp(text)) << text;
}

}  // namespace
}  // namespace helium
