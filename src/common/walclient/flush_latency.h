// Flush latency tracking, which decides which safekeepers get new WAL at once. The caller supplies the time.
//
// A commit needs only a majority, so only the fastest majority is "prompt" and gets WAL at once. The other members get
// the same WAL in one batch per kSendInterval. That costs them one sync for many commits and still measures their
// latency. A prompt member that stalls delays one commit by at most that interval. This only affects timing, and the
// protocol is safe under any delays (docs/decisions/0016-prompt-majority.md).

#pragma once

#include <algorithm>
#include <chrono>

#include "common/base/lsn.h"

namespace helium::walclient {

// Delay after the previous message for data that no commit waits for: WAL for a member that is not prompt, and
// commit_lsn updates.
inline constexpr std::chrono::milliseconds kSendInterval{10};

// Measures how long one member takes to make WAL durable.
class FlushLatency {
 public:
  using Clock = std::chrono::steady_clock;

  void on_sent(Lsn end, Clock::time_point now) {
    if (timed_lsn_.is_valid()) return;
    timed_lsn_ = end;
    timed_since_ = now;
  }

  void on_flushed(Lsn flush_lsn, Clock::time_point now) {
    if (!timed_lsn_.is_valid() || flush_lsn < timed_lsn_) return;
    timed_lsn_ = Lsn();
    average_ += (now - timed_since_ - average_) / 4;
  }

  // Returns the moving average of the latency. If the send that is being measured has been unacknowledged for longer
  // than that, returns its age instead, so that a stalled safekeeper counts as slow at once.
  Clock::duration latency(Clock::time_point now) const {
    return timed_lsn_.is_valid() ? std::max(average_, now - timed_since_) : average_;
  }

 private:
  Clock::duration average_{};
  Lsn timed_lsn_;
  Clock::time_point timed_since_;
};

}  // namespace helium::walclient
