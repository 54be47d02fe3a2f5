// Goal: the charts get correct rates from a bounded number of samples, and only the console's names pass the Host
// check.
#include <gtest/gtest.h>

#include "control/api/console/site.h"
#include "control/api/console/time_series.h"

namespace helium::api {
namespace {

TEST(TimeSeries, RatesNeverSpanARestartOrAReset) {
  TimeSeries series;
  series.add({.time = 100, .started_at = 1, .commits = 10});
  series.add({.time = 110, .started_at = 1, .commits = 60, .cache_hits = 3, .cache_misses = 1});
  series.add({.time = 500, .started_at = 2, .commits = 70});
  series.add({.time = 510, .started_at = 2, .commits = 5});
  const nlohmann::json view = series.view(0);
  EXPECT_EQ(view["time"].dump(), "[100,110,111,500,510]");
  EXPECT_EQ(view["series"]["commits_per_second"].dump(), "[null,5.0,null,null,null]");
  EXPECT_EQ(view["series"]["cache_hit_ratio"].dump(), "[null,0.75,null,null,null]");
}

TEST(TimeSeries, OldSamplesAreThinnedAndThenRemoved) {
  TimeSeries series;
  for (int64_t time = 60; time <= 100'020; time += 60) series.add({.time = time});
  EXPECT_NEAR(series.samples().size(), 60 + 23 * 12, 2);
  EXPECT_NEAR(series.samples().front().time, 100'020 - TimeSeries::kRetentionSeconds + 150, 150);
}

TEST(ConsoleSite, OnlyItsOwnHostNamesPass) {
  for (const char* host : {"localhost", "LocalHost:4432", "[::1]", "[::1]:1", "127.0.0.1", "console.db.test:443"})
    EXPECT_TRUE(is_console_host(host, "db.test")) << host;
  for (const char* host : {"", "localhost.evil.test", "console.db.test.evil.test", "localhost:1; script-src *"})
    EXPECT_FALSE(is_console_host(host, "db.test")) << host;
}

}  // namespace
}  // namespace helium::api
