// Backoff computes exponentially growing delays between retries or polls.
//
// A Backoff is an immutable policy. It reads no clock, adds no jitter and does not sleep, so simulations that use it
// stay deterministic. The caller stores the current delay or the number of failures.

#pragma once

#include <algorithm>
#include <cstdint>

namespace helium {

// `Duration` is a std::chrono::duration or an integer type.
template <typename Duration>
struct Backoff {
  // `first` must not exceed `max`. With the default `growth_percent`, each delay is twice the previous one.
  constexpr Backoff(Duration first, Duration max, int growth_percent = 200)
      : first(first), max(max), growth_percent(growth_percent) {}

  // Returns the delay that follows `previous`. A `previous` of zero means that there was none, and gives `first`.
  constexpr Duration next(Duration previous) const {
    return std::clamp<Duration>(previous * growth_percent / 100, first, max);
  }

  // Returns the delay with the given index in the sequence. Index 0 gives `first`.
  constexpr Duration at(uint64_t index) const {
    Duration delay = first;
    for (; index > 0 && delay < max; --index) delay = next(delay);
    return delay;
  }

  Duration first;
  Duration max;
  int growth_percent;
};

}  // namespace helium
