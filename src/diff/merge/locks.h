// Takes several locks in a database that is in use, without knowing the order in which the application takes them.
//
// Only the first lock may take long, because the merge then holds nothing that another transaction could wait for. If a
// later lock is not free soon, the merge releases all of them and starts again with that one. It gives way well within
// PostgreSQL's default deadlock_timeout, so that PostgreSQL does not abort the application's transaction instead.

#pragma once

#include <chrono>
#include <string>
#include <vector>

#include "common/base/result.h"
#include "diff/base/session.h"

namespace helium::diff::merge {

using Deadline = std::chrono::steady_clock::time_point;

struct Lock {
  std::string object;     // for messages, such as "table public.t"
  std::string statement;  // It takes the lock, and may be repeated.
};

// Call this in a transaction. It keeps the setting lock_timeout.
// Errors: kTimeout if the locks are not held at `deadline`, and those of the session.
Status take_locks(Session& session, std::vector<Lock> locks, Deadline deadline);

}  // namespace helium::diff::merge
