// ReplyTimer decides when a WAL sender requests a reply from a silent client, and when it disconnects that client.
//
// It works like PostgreSQL's wal_sender_timeout, counted from the client's last message. A reply is requested after
// half the timeout, and the client is disconnected after all of it. Zero disables the timeout. The caller supplies the
// time. Source: PostgreSQL 15 walsender.c.

#pragma once

#include <chrono>
#include <string_view>

#include "common/base/result.h"

namespace helium::safekeeper {

class ReplyTimer {
 public:
  using Clock = std::chrono::steady_clock;
  using Milliseconds = std::chrono::milliseconds;
  static constexpr Milliseconds kDefaultTimeout = std::chrono::minutes(1);

  ReplyTimer(Milliseconds timeout, Clock::time_point now) : timeout_(timeout), last_reply_(now) {}

  void on_reply(Clock::time_point now) {
    last_reply_ = now;
    reply_requested_ = false;
  }

  enum class Action { kNone, kRequestReply, kDisconnect };
  // Returns kRequestReply only once per period of silence. The caller then sends the reply request.
  Action check(Clock::time_point now) {
    if (timeout_ == Milliseconds::zero()) return Action::kNone;
    if (now >= last_reply_ + timeout_) return Action::kDisconnect;
    if (reply_requested_ || now < last_reply_ + timeout_ / 2) return Action::kNone;
    reply_requested_ = true;
    return Action::kRequestReply;
  }

  // Returns when check() will next require an action if the client stays silent.
  Clock::time_point next_deadline() const {
    if (timeout_ == Milliseconds::zero()) return Clock::time_point::max();
    return last_reply_ + (reply_requested_ ? timeout_ : timeout_ / 2);
  }

 private:
  const Milliseconds timeout_;
  Clock::time_point last_reply_;
  bool reply_requested_ = false;
};

// Parses a duration setting as PostgreSQL does: "5000" (milliseconds), "500ms", "60s", "1min", "1h", "1d". Returns
// kInvalid for anything else.
Result<ReplyTimer::Milliseconds> parse_duration(std::string_view text);

}  // namespace helium::safekeeper
