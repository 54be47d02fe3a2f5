// StorageWatch detects when storage becomes unavailable and when it is back, so that both can be logged. It uses no
// clock and no threads.
//
// A compute waits briefly for storage all the time. A wait is reported only after it has made no progress for
// kReportAfter. It ends when there is progress, or when the compute is no longer waiting.
// Threads: one caller at a time.

#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <string>
#include <vector>

namespace helium::agent {

// Something that the compute is currently waiting for.
struct StorageWait {
  std::string what;  // The kind of wait, such as "a commit". It is one of a few fixed strings and identifies the wait.
  std::string details;    // For example, "safekeeper 1 at 127.0.0.1:5454: connection refused".
  uint64_t progress = 0;  // Changes whenever the wait makes progress.
  enum class Delays : uint8_t { kOther, kCommits, kPages } delays = Delays::kOther;
  friend bool operator==(const StorageWait&, const StorageWait&) = default;
};

// Formats waits like "a commit (safekeeper 1 at 127.0.0.1:5454: connection refused); a page (…)". Returns "" if there
// are none.
std::string describe(const std::vector<StorageWait>& waits);

class StorageWatch {
 public:
  using Clock = std::chrono::steady_clock;
  static constexpr std::chrono::milliseconds kReportAfter{1500};

  struct Event {
    bool has_ended = false;  // True if the wait has ended, false if it has just exceeded kReportAfter.
    StorageWait wait;
    std::chrono::milliseconds duration{0};
    friend bool operator==(const Event&, const Event&) = default;
  };
  // Takes the current waits and returns the changes to log. Call it about once a second.
  std::vector<Event> observe(Clock::time_point now, const std::vector<StorageWait>& waits);

  // Returns for how long a wait of this kind has made no progress, if that has been reported.
  std::chrono::seconds stalled_for(Clock::time_point now, StorageWait::Delays delays) const;

 private:
  struct OngoingWait {
    StorageWait wait;
    Clock::time_point since;
    bool was_reported = false;
  };
  std::map<std::string, OngoingWait> ongoing_;  // Keyed by `what`.
};

}  // namespace helium::agent
