// TimeSource provides monotonic time. It is an interface so that the simulation can substitute its own clock, which may
// jump. The default implementation is thread safe.

#pragma once

#include <chrono>

namespace helium {

class TimeSource {
 public:
  using TimePoint = std::chrono::steady_clock::time_point;
  virtual ~TimeSource() = default;
  virtual TimePoint now() const { return std::chrono::steady_clock::now(); }
};

// A clock for tests and simulations that advances only when advance() is called. Not thread safe.
class ManualTime : public TimeSource {
 public:
  TimePoint now() const override { return now_; }
  void advance(std::chrono::milliseconds time) { now_ += time; }

 private:
  TimePoint now_ = TimePoint() + std::chrono::hours(1000);
};

// Returns the operating system's clock.
inline const TimeSource& real_time() {
  static const TimeSource time;
  return time;
}

}  // namespace helium
