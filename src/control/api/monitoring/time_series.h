// The points of one endpoint's charts: how they are computed, combined, stored and shown. The functions are pure.
//
// docs/formats/charts.md describes the stored form.

#pragma once

#include <cstdint>
#include <limits>
#include <string>
#include <string_view>
#include <vector>
#include <nlohmann/json.hpp>
#include "common/base/text/fields.h"

namespace helium::api {

inline constexpr int64_t kSampleIntervalSeconds = 15;
inline constexpr int64_t kChartRetentionSeconds = 14 * 86'400;
inline constexpr int64_t kChartGapSeconds = 60;  // Samples that are further apart have a gap between them.
inline constexpr size_t kChartRecordBytes = 136;
inline constexpr double kNotMeasured = std::numeric_limits<double>::quiet_NaN();

// Describes a period in which the endpoint was running.
struct ChartPoint {
  int64_t time = 0;    // The end of the period, in Unix seconds.
  double seconds = 0;  // For how long the counters were observed.
  // The highest values in the period.
  double connections = kNotMeasured, active_connections = kNotMeasured, lag_bytes = kNotMeasured,
         memory_bytes = kNotMeasured, logical_bytes = kNotMeasured, physical_bytes = kNotMeasured;
  // The increases of the counters in the period.
  double cpu_seconds = kNotMeasured, commits = kNotMeasured, rollbacks = kNotMeasured, rows_written = kNotMeasured,
         buffer_hits = kNotMeasured, buffer_misses = kNotMeasured, cache_hits = kNotMeasured,
         cache_misses = kNotMeasured;
};
// These are the names that the agent reports, in the order in which the values are stored.
HELIUM_FIELD_LIST(ChartPoint, seconds, connections, active_connections, lag_bytes, memory_bytes, logical_bytes,
                  physical_bytes, cpu_seconds, commits, rollbacks, rows_written, buffer_hits, buffer_misses, cache_hits,
                  cache_misses)

using TimeSeries = std::vector<ChartPoint>;  // The oldest point comes first.

// One measurement of an endpoint.
struct EndpointSample {
  double started_at = 0;        // When PostgreSQL started. Samples with the same value belong to one run.
  bool is_from_cgroup = false;  // False if the agent has measured the processor time and the memory.
  ChartPoint totals;            // Here the counters have their current values, instead of increases.
};

// Returns the point that ends with `sample`. An increase never spans a restart, a gap or a reset of the statistics.
ChartPoint point_between(const EndpointSample& previous, const EndpointSample& sample);

// Combines the points that are older than an hour into periods of five minutes, and those older than a day into hours.
// It drops the points that have expired, or that a wrong clock has put out of order or into the future.
TimeSeries compact_series(const TimeSeries& series, int64_t now);

// Returns `stored`, followed by the points of `local` that are newer.
TimeSeries merge_series(TimeSeries stored, const TimeSeries& local);

// Returns {"interval_seconds": N, "time": […], "series": {NAME: […]}} for the last `seconds`. Nulls mark a gap.
nlohmann::json series_view(const TimeSeries& series, int64_t now, int64_t seconds);

// Decoding skips the records that are damaged, incomplete or of another version.
std::string encode_series(const TimeSeries& series);
TimeSeries decode_series(std::string_view bytes);

}  // namespace helium::api
