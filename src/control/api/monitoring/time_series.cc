#include "control/api/monitoring/time_series.h"

#include <bit>
#include <cmath>
#include <cstring>
#include "common/base/bytes.h"
#include "common/base/crc32c.h"

namespace helium::api {
namespace {

constexpr uint32_t kChartFormatVersion = 1;

struct ChartRecord {
  ChartPoint point;
  uint32_t version = kChartFormatVersion, checksum = 0;

  uint32_t expected_checksum() const {
    return crc32c(ByteView(reinterpret_cast<const std::byte*>(this), sizeof *this - sizeof checksum));
  }
};
static_assert(sizeof(ChartRecord) == kChartRecordBytes && std::endian::native == std::endian::little,
              "stored since format version 1");

constexpr double ChartPoint::* kChartGauges[] = {&ChartPoint::connections,   &ChartPoint::active_connections,
                                                 &ChartPoint::lag_bytes,     &ChartPoint::memory_bytes,
                                                 &ChartPoint::logical_bytes, &ChartPoint::physical_bytes};
constexpr double ChartPoint::* kChartCounters[] = {
    &ChartPoint::cpu_seconds, &ChartPoint::commits,       &ChartPoint::rollbacks,  &ChartPoint::rows_written,
    &ChartPoint::buffer_hits, &ChartPoint::buffer_misses, &ChartPoint::cache_hits, &ChartPoint::cache_misses};

// Returns the length of the periods into which points of this age are combined, in seconds.
int64_t resolution_at_age(int64_t seconds) { return seconds <= 3600 ? 1 : seconds <= 86'400 ? 300 : 3600; }

bool is_in_period(const ChartPoint& point, int64_t now, int64_t seconds) {
  return point.time >= now - seconds && point.time <= now + kChartGapSeconds;
}

// Combines the point with the last one if both are in the same period. Ignores a point that is not newer.
void append_point(TimeSeries& series, const ChartPoint& point, int64_t resolution) {
  if (!series.empty() && point.time <= series.back().time) return;
  if (series.empty() || series.back().time / resolution != point.time / resolution) return series.push_back(point);
  ChartPoint& last = series.back();
  last.time = point.time;
  last.seconds += point.seconds;
  // fmax() ignores a value that is not measured.
  for (const auto gauge : kChartGauges) last.*gauge = std::fmax(last.*gauge, point.*gauge);
  for (const auto counter : kChartCounters) {
    if (!std::isnan(point.*counter)) last.*counter = std::fmax(last.*counter, 0) + point.*counter;
  }
}

std::vector<std::pair<const char*, double>> shown_values(const ChartPoint& point) {
  const auto ratio = [](double part, double whole) { return whole > 0 ? part / whole : kNotMeasured; };
  return {{"cpu_cores", ratio(point.cpu_seconds, point.seconds)},
          {"memory_bytes", point.memory_bytes},
          {"connections", point.connections},
          {"active_connections", point.active_connections},
          {"commits_per_second", ratio(point.commits, point.seconds)},
          {"rollbacks_per_second", ratio(point.rollbacks, point.seconds)},
          {"rows_written_per_second", ratio(point.rows_written, point.seconds)},
          {"buffer_hit_ratio", ratio(point.buffer_hits, point.buffer_hits + point.buffer_misses)},
          {"cache_hit_ratio", ratio(point.cache_hits, point.cache_hits + point.cache_misses)},
          {"lag_bytes", point.lag_bytes},
          {"logical_bytes", point.logical_bytes},
          {"physical_bytes", point.physical_bytes}};
}

}  // namespace

ChartPoint point_between(const EndpointSample& previous, const EndpointSample& sample) {
  ChartPoint point = sample.totals;
  const int64_t seconds = point.time - previous.totals.time;
  const bool is_continued = previous.started_at == sample.started_at && seconds > 0 && seconds <= kChartGapSeconds;
  point.seconds = is_continued ? static_cast<double>(seconds) : 0;
  for (const auto counter : kChartCounters) {
    point.*counter -= previous.totals.*counter;
    if (!is_continued || point.*counter < 0) point.*counter = kNotMeasured;
  }
  if (previous.is_from_cgroup != sample.is_from_cgroup) point.cpu_seconds = kNotMeasured;
  return point;
}

TimeSeries compact_series(const TimeSeries& series, int64_t now) {
  TimeSeries compacted;
  for (const ChartPoint& point : series) {
    if (is_in_period(point, now, kChartRetentionSeconds))
      append_point(compacted, point, resolution_at_age(now - point.time));
  }
  return compacted;
}

TimeSeries merge_series(TimeSeries stored, const TimeSeries& local) {
  for (const ChartPoint& point : local) append_point(stored, point, 1);
  return stored;
}

nlohmann::json series_view(const TimeSeries& series, int64_t now, int64_t seconds) {
  const int64_t resolution = resolution_at_age(seconds);
  TimeSeries shown;
  for (const ChartPoint& point : series) {
    if (!is_in_period(point, now, seconds)) continue;
    const int64_t last = shown.empty() ? point.time : shown.back().time;
    if (point.time - last > kChartGapSeconds && point.time / resolution - last / resolution > 1)
      shown.push_back({.time = last + 1});
    append_point(shown, point, resolution);
  }
  nlohmann::json view{{"interval_seconds", std::max(resolution, kSampleIntervalSeconds)},
                      {"time", nlohmann::json::array()}};
  nlohmann::json& lists = view["series"];
  for (const auto& [name, value] : shown_values({})) lists[name] = nlohmann::json::array();
  for (const ChartPoint& point : shown) {
    view["time"].push_back(point.time);
    for (const auto& [name, value] : shown_values(point))
      lists[name].push_back(std::isfinite(value) ? nlohmann::json(value) : nlohmann::json());
  }
  return view;
}

std::string encode_series(const TimeSeries& series) {
  std::string bytes;
  for (const ChartPoint& point : series) {
    ChartRecord record{point};
    record.checksum = record.expected_checksum();
    bytes.append(reinterpret_cast<const char*>(&record), sizeof record);
  }
  return bytes;
}

TimeSeries decode_series(std::string_view bytes) {
  TimeSeries series;
  for (ChartRecord record; bytes.size() >= sizeof record; bytes.remove_prefix(sizeof record)) {
    std::memcpy(&record, bytes.data(), sizeof record);
    if (record.version == kChartFormatVersion && record.checksum == record.expected_checksum())
      series.push_back(record.point);
  }
  return series;
}

}  // namespace helium::api
