// Pace: which safekeepers get new WAL at once. Pure: the caller brings the time.
//
// A commit needs a majority, so the quickest majority is *prompt*. The others get the same WAL in one piece per kSendInterval,
// which costs them one sync for many commits, and shows how quick they are. A prompt member that stalls delays one commit by
// at most that interval. Only delays are decided here: the protocol is safe under any (docs/decisions/0016-prompt-majority.md).

#pragma once

#include <algorithm>
#include <chrono>

#include "base/lsn.h"

namespace helium::walclient {

// What nobody waits for leaves so long after the message before it: WAL for a member that is not prompt, news of a commit.
inline constexpr std::chrono::milliseconds kSendInterval{10};

// How long one member takes to make WAL durable.
class Pace {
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
    usual_ += (now - timed_since_ - usual_) / 4;
  }

  // The usual one, or as long as it owes an answer by now.
  Clock::duration latency(Clock::time_point now) const {
    return timed_lsn_.is_valid() ? std::max(usual_, now - timed_since_) : usual_;
  }

 private:
  Clock::duration usual_{};
  Lsn timed_lsn_;
  Clock::time_point timed_since_;
};

}  // namespace helium::walclient
