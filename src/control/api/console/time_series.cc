#include "control/api/console/time_series.h"

namespace helium::api {
namespace {

using nlohmann::json;

// Returns the values at `sample`. The rates need `previous`, an earlier sample of the same run, which may be null.
json series_point(const EndpointSample* previous, const EndpointSample& sample) {
  using Counter = double EndpointSample::*;
  const auto increase = [&](Counter counter) {
    return previous != nullptr ? sample.*counter - previous->*counter : -1;
  };
  // A counter decreases if somebody resets the statistics.
  const auto rate = [&](Counter counter) {
    return increase(counter) < 0 ? json() : json(increase(counter) / static_cast<double>(sample.time - previous->time));
  };
  const auto ratio = [&](Counter hits, Counter misses) {
    const double all = increase(hits) + increase(misses);
    return increase(hits) < 0 || increase(misses) < 0 || all == 0 ? json() : json(increase(hits) / all);
  };
  return {{"connections", sample.connections},
          {"active_connections", sample.active_connections},
          {"commits_per_second", rate(&EndpointSample::commits)},
          {"rollbacks_per_second", rate(&EndpointSample::rollbacks)},
          {"rows_written_per_second", rate(&EndpointSample::rows_written)},
          {"buffer_hit_ratio", ratio(&EndpointSample::buffer_hits, &EndpointSample::buffer_misses)},
          {"cache_hit_ratio", ratio(&EndpointSample::cache_hits, &EndpointSample::cache_misses)},
          {"lag_bytes", sample.lag_bytes ? json(*sample.lag_bytes) : json()},
          {"logical_bytes", sample.logical_bytes ? json(*sample.logical_bytes) : json()}};
}

}  // namespace

void TimeSeries::add(const EndpointSample& sample) {
  if (!samples_.empty() && sample.time <= samples_.back().time) return;
  std::vector<EndpointSample> retained;
  for (const EndpointSample& each : samples_) {
    const int64_t age = sample.time - each.time;
    const bool is_redundant =
        age > kDetailSeconds && !retained.empty() && each.time - retained.back().time < kCoarseIntervalSeconds;
    if (age <= kRetentionSeconds && !is_redundant) retained.push_back(each);
  }
  retained.push_back(sample);
  samples_ = std::move(retained);
}

json TimeSeries::view(int64_t since) const {
  const json names = series_point(nullptr, {});
  json view{{"time", json::array()}};
  for (const auto& each : names.items()) view["series"][each.key()] = json::array();
  const auto append = [&](int64_t time, const json& point) {
    view["time"].push_back(time);
    for (const auto& each : names.items()) view["series"][each.key()].push_back(point.value(each.key(), json()));
  };
  for (size_t i = 0; i < samples_.size(); ++i) {
    const EndpointSample& sample = samples_[i];
    if (sample.time < since) continue;
    const bool is_same_run = i > 0 && samples_[i - 1].started_at == sample.started_at;
    if (!is_same_run && !view["time"].empty() && samples_[i - 1].time + 1 < sample.time)
      append(samples_[i - 1].time + 1, json::object());
    append(sample.time, series_point(is_same_run ? &samples_[i - 1] : nullptr, sample));
  }
  return view;
}

}  // namespace helium::api
