// Takes several locks in a database that is in use, without knowing the order in which the application takes them, and
// reports the locks that a merge holds.
//
// Only the first lock may take long, because the merge then holds nothing that another transaction could wait for. If a
// later lock is not free soon, the merge releases all of them and starts again with that one. It gives way well within
// PostgreSQL's default deadlock_timeout, so that PostgreSQL does not abort the application's transaction instead.

#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/result.h"
#include "diff/base/session.h"
#include "diff/merge/merge_input.h"

namespace helium::diff::merge {

using Deadline = std::chrono::steady_clock::time_point;

struct Lock {
  std::string object;     // for messages, such as "table public.t"
  std::string statement;  // It takes the lock, and may be repeated.
  // If this is set, the statement is a query that locks rows and returns their number, which is stored here. It never
  // waits long, because it already holds some of the rows while it waits for another one.
  int64_t* locked_rows = nullptr;
};

// Call this in a transaction. It keeps the setting lock_timeout.
// Errors: kTimeout if the locks are not held at `deadline`, and those of the session.
Status take_locks(Session& session, std::vector<Lock> locks, Deadline deadline);

struct LockMode {
  std::string_view name, name_in_pg_locks;
  std::string_view blocks;  // what other sessions cannot do meanwhile
};

// The modes that can make an application wait, from the weakest to the strongest. Source: "Explicit Locking" in the
// PostgreSQL manual.
inline constexpr LockMode kLockModes[] = {{"ROW EXCLUSIVE", "RowExclusiveLock", "writes of the changed rows"},
                                          {"SHARE UPDATE EXCLUSIVE", "ShareUpdateExclusiveLock", "schema changes"},
                                          {"SHARE", "ShareLock", "writes"},
                                          {"SHARE ROW EXCLUSIVE", "ShareRowExclusiveLock", "writes"},
                                          {"EXCLUSIVE", "ExclusiveLock", "writes"},
                                          {"ACCESS EXCLUSIVE", "AccessExclusiveLock", "reads and writes"}};

// The relations of users before a merge has changed anything. Errors: those of the session.
class RelationsBefore {
 public:
  static Result<RelationsBefore> read(Session& session);

  // Returns statements that take these locks, as far as LOCK TABLE can and the role may.
  std::vector<Lock> statements_for(const std::vector<RelationLock>& locks) const;
  // Returns the strongest lock that the session holds on each of the relations, with the strongest first.
  Result<std::vector<RelationLock>> held_locks(Session& session) const;

 private:
  struct Entry {
    RelationLock relation;
    uint32_t file = 0;
    bool may_lock = false;
  };
  std::map<uint32_t, Entry> relations_;  // by OID
};

}  // namespace helium::diff::merge
