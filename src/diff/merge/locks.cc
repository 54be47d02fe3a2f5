#include "diff/merge/locks.h"

#include <fmt/format.h>

#include <algorithm>
#include <thread>

#include "common/base/threads/backoff.h"
#include "diff/base/job.h"
#include "diff/merge/outcome.h"

namespace helium::diff::merge {
namespace {

// This is longer than deadlock_timeout, after which PostgreSQL cancels an autovacuum that is in the way.
constexpr std::chrono::milliseconds kFirstLockTimeout{2000};
constexpr Backoff<std::chrono::milliseconds> kLaterLockTimeout{std::chrono::milliseconds(50),
                                                               std::chrono::milliseconds(400)};
// Writers queue behind a request for a lock. After it has timed out, they get this long to catch up.
constexpr std::chrono::milliseconds kPauseAfterFirstLock{1000};

}  // namespace

Status take_locks(Session& session, std::vector<Lock> locks, Deadline deadline) {
  if (locks.empty()) return {};
  HELIUM_ASSIGN(const Row previous, session.query_one("SELECT current_setting('lock_timeout')"));
  HELIUM_TRY(session.execute("SAVEPOINT locks"));
  for (size_t next = 0, failures = 0; next < locks.size();) {
    const auto remaining = std::chrono::ceil<std::chrono::milliseconds>(deadline - std::chrono::steady_clock::now());
    const std::chrono::milliseconds timeout =
        next == 0 ? std::clamp(remaining, kLaterLockTimeout.first, kFirstLockTimeout) : kLaterLockTimeout.at(failures);
    const Result<uint64_t> locked =
        session.execute(fmt::format("SET LOCAL lock_timeout = {}; {}", timeout.count(), locks[next].statement));
    if (locked) {
      ++next;
      continue;
    }
    if (!is_lock_error(session.last_error())) return fail(locked.error());
    HELIUM_TRY(session.execute("ROLLBACK TO locks"));
    if (std::chrono::steady_clock::now() >= deadline) {
      return fail(ErrorCode::kTimeout,
                  fmt::format("lock {}: other transactions did not release it", locks[next].object),
                  "Look for long transactions on the target in pg_stat_activity, end them, and try again.");
    }
    report_progress("lock", "waiting for transactions that use " + locks[next].object);
    if (next == 0) std::this_thread::sleep_for(kPauseAfterFirstLock);
    std::rotate(locks.begin(), locks.begin() + next, locks.begin() + next + 1);
    next = 0;
    ++failures;
  }
  HELIUM_TRY(session.execute("RELEASE locks"));
  HELIUM_TRY(session.query("SELECT set_config('lock_timeout', $1, true)", {previous.value(0)}));
  return {};
}

}  // namespace helium::diff::merge
