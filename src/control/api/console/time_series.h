// TimeSeries holds the recent samples of one endpoint, and turns them into the series of the console's charts.
//
// It keeps every sample for an hour, and one every five minutes for a day. It does no I/O and is not thread safe.
#pragma once

#include <cstdint>
#include <nlohmann/json.hpp>
#include <optional>
#include <vector>

namespace helium::api {

struct EndpointSample {
  int64_t time = 0;        // In Unix seconds.
  int64_t started_at = 0;  // When PostgreSQL started. Samples with the same value belong to one run.
  double connections = 0, active_connections = 0;
  std::optional<double> lag_bytes, logical_bytes;
  // These are counters.
  double commits = 0, rollbacks = 0, rows_written = 0, buffer_hits = 0, buffer_misses = 0, cache_hits = 0,
         cache_misses = 0;
};

class TimeSeries {
 public:
  static constexpr int64_t kDetailSeconds = 3600, kCoarseIntervalSeconds = 300, kRetentionSeconds = 86'400;

  void add(const EndpointSample& sample);  // Ignores a sample that is not newer than the last one.
  const std::vector<EndpointSample>& samples() const { return samples_; }
  // Returns {"time": […], "series": {NAME: […]}} for the samples from `since` on. A point of nulls separates two runs.
  nlohmann::json view(int64_t since) const;

 private:
  std::vector<EndpointSample> samples_;
};

}  // namespace helium::api
