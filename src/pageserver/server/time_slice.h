// Lets the reads of a tenant that reads little run before other work on a busy machine.
//
// A thread that wakes up waits until a running thread has used its time slice of some milliseconds, unless its own
// slice is shorter. A short slice needs no privilege, and gives no larger share of the processor. Source:
// sched_setattr(2), and Documentation/scheduler/sched-eevdf.rst of Linux 6.12. Older kernels ignore the slice.

#pragma once

#include <chrono>
#include <cstdint>
#include <optional>

namespace helium::pageserver {

enum class TimeSlice { kDefault, kShort };

// Sets the slice of the calling thread. Threads that it starts get the default. It does nothing if the kernel refuses,
// or if the operator has chosen another scheduling policy.
void set_time_slice(TimeSlice slice);

// Chooses the slice of one connection's thread. Not thread safe.
class TimeSliceChoice {
 public:
  using TimePoint = std::chrono::steady_clock::time_point;
  static constexpr std::chrono::milliseconds kPeriod{50};
  static constexpr uint64_t kPagesPerSecondMax = 2000;

  // `pages_served` is the total of the tenant, over all its connections. Returns the new slice if it changes. The first
  // call returns kShort.
  std::optional<TimeSlice> update(uint64_t pages_served, TimePoint now);

 private:
  std::optional<TimeSlice> slice_;
  TimePoint period_start_;
  uint64_t pages_at_period_start_ = 0;
};

}  // namespace helium::pageserver
