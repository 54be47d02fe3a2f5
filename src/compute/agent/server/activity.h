// Detects whether PostgreSQL is in use, through a proxy or directly, by polling its statistics views, and measures how
// long it has been idle.
// Threads: not thread-safe.

#pragma once

#include <algorithm>
#include <chrono>
#include <string>
#include <vector>

#include "compute/agent/postgres/pg_connection.h"

namespace helium::agent {

struct Activity {
  std::vector<std::string> keeps_awake;  // Reasons not to suspend, such as "open transaction".
  std::string fingerprint;               // Changes between two polls if a session started, ended or ran a statement.
  bool has_sessions = false;
};

// Polls PostgreSQL's activity. `own_sessions` is the number of sessions that the caller has opened so far, which do not
// count as activity.
Result<Activity> query_activity(PgConnection& connection, uint64_t own_sessions);

// Computes the idle time from successive polls. It does no I/O and reads no clock.
class IdleTracker {
 public:
  using Clock = std::chrono::steady_clock;

  // Records one poll. Returns true if there was activity since the previous one.
  bool observe(Clock::time_point now, Activity activity) {
    const bool is_active =
        !activity.keeps_awake.empty() || !last_.keeps_awake.empty() || activity.fingerprint != last_.fingerprint;
    if (is_active) active_at_ = now;
    polled_at_ = now;
    last_ = std::move(activity);
    return is_active;
  }
  Clock::duration idle() const { return polled_at_ - active_at_; }  // Measured up to the last poll.
  const std::vector<std::string>& keeps_awake() const { return last_.keeps_awake; }
  // Returns the seconds between the last poll and the next one. Each poll starts a backend, so polls become rare while
  // no client is connected. They miss no activity, because the fingerprint shows it afterwards.
  double poll_interval_seconds(double timeout_seconds, bool expects_client) const {
    const double shortest = std::clamp(timeout_seconds / 4, 0.01, 10.0);
    if (expects_client || last_.has_sessions) return shortest;
    const double idle_seconds = std::chrono::duration<double>(idle()).count();
    return std::max(shortest, std::min({2 * idle_seconds, timeout_seconds - idle_seconds, timeout_seconds / 4, 60.0}));
  }

 private:
  Activity last_;
  Clock::time_point polled_at_, active_at_;
};

}  // namespace helium::agent
