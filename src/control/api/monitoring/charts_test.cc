// Goal: the charts have correct values for 14 days in bounded space, and survive a restart and a change of leader.
// Method: invented points and times, a store in memory, and a golden file.
#include <unistd.h>
#include <gtest/gtest.h>
#include "common/base/testing/source_dir.h"
#include "common/io/durable_file.h"
#include "common/object_store/memory_store.h"
#include "control/api/monitoring/chart_store.h"

namespace helium::api {
namespace {

constexpr int64_t kChartStart = 1'800'000'000;  // A full hour.

TEST(TimeSeries, RatesNeverSpanARestartAResetOrAGap) {
  TimeSeries series;
  EndpointSample previous;
  const auto add = [&](double started_at, ChartPoint totals) {
    const EndpointSample sample{.started_at = started_at, .totals = totals};
    series.push_back(point_between(std::exchange(previous, sample), sample));
  };
  add(1, {.time = 100, .commits = 10, .cache_hits = 0, .cache_misses = 0});
  add(1, {.time = 110, .commits = 60, .cache_hits = 3, .cache_misses = 1});
  add(1, {.time = 500, .commits = 70});
  add(1, {.time = 510, .commits = 5});
  add(2, {.time = 520, .commits = 9});
  const nlohmann::json view = series_view(series, 600, 600);
  EXPECT_EQ(view["time"].dump(), "[100,110,111,500,510,520]");
  EXPECT_EQ(view["series"]["commits_per_second"].dump(), "[null,5.0,null,null,null,null]");
  EXPECT_EQ(view["series"]["cache_hit_ratio"].dump(), "[null,0.75,null,null,null,null]");
}

TEST(TimeSeries, AnHourHasTheAverageRateAndThePeakOfItsShortRuns) {
  const TimeSeries series{{.time = kChartStart, .memory_bytes = 1},
                          {.time = kChartStart + 10, .seconds = 10, .memory_bytes = 9, .cpu_seconds = 20},
                          {.time = kChartStart + 900},
                          {.time = kChartStart + 930, .seconds = 30, .memory_bytes = 2, .cpu_seconds = 0}};
  const int64_t now = kChartStart + 13 * 86'400;
  const nlohmann::json view = series_view(compact_series(series, now), now, kChartRetentionSeconds);
  EXPECT_EQ(view["series"]["cpu_cores"].dump(), "[0.5]");
  EXPECT_EQ(view["series"]["memory_bytes"].dump(), "[9.0]");
}

TEST(TimeSeries, APointFromAWrongClockHidesNoLaterOne) {
  EXPECT_EQ(compact_series({{.time = 10}, {.time = 99'999}, {.time = 20}}, 30).back().time, 20);
}

TEST(TimeSeries, TheGoldenFileIsReadableAndDamageLosesOneRecord) {
  const std::string golden = read_text_file(source_path("tests/compat/charts_v1.bin")).value();
  const ChartPoint point = decode_series(golden).at(0);
  double expected = 0;
  visit_fields(point, [&](const char* name, double value) { EXPECT_EQ(value, ++expected) << name; });
  EXPECT_EQ(point.time, kChartStart);
  EXPECT_EQ(encode_series({point}), golden);
  for (size_t bit = 0; bit < 8 * golden.size(); ++bit) {
    std::string damaged = golden;
    damaged[bit / 8] ^= static_cast<char>(1 << bit % 8);
    EXPECT_EQ(decode_series(damaged + golden + golden.substr(0, bit / 8)).size(), 1u);
  }
}

class ChartStoreTest : public ::testing::Test {
 protected:
  ChartStoreTest() { std::filesystem::create_directories(dir_); }
  ~ChartStoreTest() override { std::filesystem::remove_all(dir_); }

  const std::filesystem::path dir_ = ::testing::TempDir() + "helium_charts_" + std::to_string(::getpid());
  const std::shared_ptr<ObjectStore> objects_ = std::make_shared<MemoryStore>();
  const ChartStore::OpenStore available_ = [this] { return objects_; };
  const ChartStore::OpenStore unavailable_ = [] { return fail(ErrorCode::kUnavailable, "down"); };
  ChartStore first_{dir_ / "a"}, second_{dir_ / "b"};
};

TEST_F(ChartStoreTest, FourteenDaysFitABoundedFile) {
  const int64_t now = kChartStart + 16 * 86'400;
  for (int64_t time = kChartStart; time <= now; time += 400) ASSERT_TRUE(first_.add("ep", {.time = time}));
  EXPECT_LT(std::filesystem::file_size(dir_ / "a/ep"), 200'000u);
  EXPECT_NEAR(first_.read("ep", now, unavailable_).front().time, now - kChartRetentionSeconds + 1800, 1800);
}

TEST_F(ChartStoreTest, ARestartContinuesAfterAnIncompleteRecord) {
  ASSERT_TRUE(first_.add("ep", {.time = kChartStart}));
  std::filesystem::resize_file(dir_ / "a/ep", kChartRecordBytes + 7);
  ChartStore restarted(dir_ / "a");
  ASSERT_TRUE(restarted.add("ep", {.time = kChartStart + 15}));
  EXPECT_EQ(restarted.read("ep", kChartStart + 15, unavailable_).size(), 2u);
}

TEST_F(ChartStoreTest, EachLeaderContinuesTheSeriesOfThePreviousOne) {
  ASSERT_TRUE(first_.add("ep", {.time = kChartStart}));
  ASSERT_TRUE(first_.upload(kChartStart, available_));
  ASSERT_TRUE(second_.add("ep", {.time = kChartStart + 15}));
  EXPECT_FALSE(second_.upload(kChartStart + 15, unavailable_));
  ASSERT_TRUE(second_.upload(kChartStart + 30, available_));
  EXPECT_TRUE(second_.upload(kChartStart + 900, unavailable_)) << "a series without new points needs no request";
  EXPECT_EQ(ChartStore(dir_ / "a").read("ep", kChartStart + 900, available_).size(), 2u);
}

TEST_F(ChartStoreTest, OnlyTheSeriesOfDeletedEndpointsAreRemoved) {
  for (const char* id : {"deleted", "other"}) ASSERT_TRUE(first_.add(id, {.time = kChartStart}));
  ASSERT_TRUE(first_.upload(kChartStart, available_));
  ASSERT_TRUE(first_.remove_deleted([](const std::string& id) { return id == "deleted"; }, available_));
  for (ChartStore* store : {&first_, &second_}) {
    EXPECT_EQ(store->read("deleted", kChartStart, available_).size(), 0u);
    EXPECT_EQ(store->read("other", kChartStart, available_).size(), 1u);
  }
}

}  // namespace
}  // namespace helium::api
