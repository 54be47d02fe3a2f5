// Whether anybody uses PostgreSQL, through a proxy or past it: looks at its statistics, and how long they have shown nothing.
// Threads: one.

#pragma once

#include <chrono>
#include <string>
#include <vector>

#include "compute/pg_connection.h"

namespace helium::compute {

struct Activity {
  std::vector<std::string> keeps_awake;  // "open transaction", …
  std::string trace;  // differs from an earlier look's if a session came, went or ran a statement since
};

// `own_sessions`: how many the looker has opened so far.
Result<Activity> look_at_activity(PgConnection& connection, uint64_t own_sessions);

// Pure.
class IdleClock {
 public:
  using Clock = std::chrono::steady_clock;

  // True: there was activity.
  bool observe(Clock::time_point now, Activity activity) {
    const bool is_active = !activity.keeps_awake.empty() || !last_.keeps_awake.empty() || activity.trace != last_.trace;
    if (is_active) active_at_ = now;
    looked_at_ = now;
    last_ = std::move(activity);
    return is_active;
  }
  Clock::duration idle() const { return looked_at_ - active_at_; }  // up to the last look
  const std::vector<std::string>& keeps_awake() const { return last_.keeps_awake; }

 private:
  Activity last_;
  Clock::time_point looked_at_, active_at_;
};

}  // namespace helium::compute
