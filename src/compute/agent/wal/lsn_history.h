// LsnHistory records when an increasing LSN reached each value. A standby uses it to compute its lag in seconds without
// comparing its clock with the primary's, and to find the LSN at which it read pages a minute ago.
//
// Memory is bounded. When there are too many samples, adjacent pairs are merged, so ages may be overestimated. The
// class reads no clock and is not thread-safe.

#pragma once

#include <chrono>
#include <deque>

#include "common/base/lsn.h"

namespace helium::agent {

class LsnHistory {
 public:
  using Clock = std::chrono::steady_clock;
  static constexpr size_t kSamplesMax = 4096;

  // Records that the tracked LSN was `lsn` at the time `now`. Does nothing unless `lsn` is above the last recorded LSN.
  void record(Clock::time_point now, Lsn lsn) {
    if (!samples_.empty() && lsn <= samples_.back().lsn) return;
    if (samples_.size() == kSamplesMax) {
      for (size_t i = 0; i < kSamplesMax / 2; ++i) samples_[i] = {samples_[2 * i].at, samples_[2 * i + 1].lsn};
      samples_.resize(kSamplesMax / 2);
    }
    samples_.push_back({now, lsn});
  }

  // Returns how long ago the tracked LSN first exceeded `lsn`, or zero if it has not. Discards the samples up to `lsn`.
  Clock::duration time_since_exceeded(Lsn lsn, Clock::time_point now) {
    while (!samples_.empty() && samples_.front().lsn <= lsn) samples_.pop_front();
    return samples_.empty() ? Clock::duration() : now - samples_.front().at;
  }

  // Returns the value that the tracked LSN had at the time `then`, or the oldest sample's LSN if all samples are newer
  // than `then`. Discards the samples before the returned one.
  // Precondition: there is at least one sample.
  Lsn lsn_at(Clock::time_point then) {
    while (samples_.size() > 1 && samples_[1].at <= then) samples_.pop_front();
    return samples_.front().lsn;
  }

 private:
  struct Sample {
    Clock::time_point at;
    Lsn lsn;
  };
  std::deque<Sample> samples_;
};

}  // namespace helium::agent
