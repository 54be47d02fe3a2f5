// Goal: a time means what the user typed, or is refused. Method: examples.
#include "cli/relative_time.h"

#include <gtest/gtest.h>

namespace helium::cli {
namespace {

TEST(RelativeTime, ExamplesHaveTheirMeaning) {
  const Timestamp now = *parse_timestamp("2026-11-22 06:00:00+00");
  const std::pair<const char*, int> examples[] = {
      {"now", 0},           {"yesterday", -86'400}, {"10 minutes ago", -600},     {" An  hour AGO ", -3600},
      {"1h30m ago", -5400}, {"in 2 days", 172'800}, {"2026-11-22 06:00:05+00", 5}};
  for (const auto& [text, seconds] : examples)
    EXPECT_EQ(parse_time(text, now).value_or(Timestamp()), now + std::chrono::seconds(seconds)) << text;
  EXPECT_EQ(format_rfc3339(now + std::chrono::milliseconds(250)), "2026-11-22T06:00:00.250000Z");
}

TEST(RelativeTime, AmbiguousTextIsRefused) {
  for (const char* text : {"", "ago", "in", "10 minutes", "10 ago", "-5 minutes ago", "1.5 hours ago", "1 month ago",
                           "in 5 minutes ago", "99999999999 weeks ago", "4000000000 weeks ago", "2026-11-22 06:00:00"})
    EXPECT_FALSE(parse_time(text, Timestamp())) << text;
}

}  // namespace
}  // namespace helium::cli
