// LsnTrail: when a rising position reached which value. It gives a standby's lag in seconds by one clock, and where it was a
// minute ago.
//
// Bounded: with too many samples every other one goes, and ages err upwards. Pure; not thread safe.

#pragma once

#include <chrono>
#include <deque>

#include "base/lsn.h"

namespace helium::compute {

class LsnTrail {
 public:
  using Clock = std::chrono::steady_clock;
  static constexpr size_t kSamplesMax = 4096;

  void note(Clock::time_point now, Lsn lsn) {
    if (!samples_.empty() && lsn <= samples_.back().lsn) return;
    if (samples_.size() == kSamplesMax) {
      for (size_t i = 0; i < kSamplesMax / 2; ++i) samples_[i] = {samples_[2 * i].at, samples_[2 * i + 1].lsn};
      samples_.resize(kSamplesMax / 2);
    }
    samples_.push_back({now, lsn});
  }

  // For how long the position has been beyond `lsn`. Forgets what lies up to there.
  Clock::duration time_beyond(Lsn lsn, Clock::time_point now) {
    while (!samples_.empty() && samples_.front().lsn <= lsn) samples_.pop_front();
    return samples_.empty() ? Clock::duration() : now - samples_.front().at;
  }

  // Where it was then, or at the first sample. Forgets what lies before. Precondition: there is a sample.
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

}  // namespace helium::compute
