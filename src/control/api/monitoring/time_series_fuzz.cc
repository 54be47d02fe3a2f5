// Reads arbitrary bytes as a stored time series, and also as points with valid checksums.
#include "control/api/monitoring/time_series.h"

#include <cstring>

#include "common/base/check.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using namespace helium::api;
  constexpr int64_t kNow = 1'800'000'000;
  TimeSeries series = decode_series({reinterpret_cast<const char*>(data), size});
  for (size_t at = 0; at + kChartRecordBytes <= size; at += kChartRecordBytes)
    std::memcpy(&series.emplace_back(), data + at, sizeof(ChartPoint));
  CHECK(decode_series(encode_series(series)).size() == series.size());
  const nlohmann::json times = series_view(compact_series(series, kNow), kNow, kChartRetentionSeconds)["time"];
  for (size_t i = 1; i < times.size(); ++i) CHECK(times[i - 1] < times[i]);
  return 0;
}
