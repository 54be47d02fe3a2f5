// StatementLog remembers the SQL that run_sql has committed, so that the agent can use it as the migration of a merge.
//
// The log exists only in memory, because SQL contains the tenant's data. It knows which part of a branch's history it
// covers, so it can say that a list is incomplete after a restart or beyond a limit. It belongs to a timeline, so the
// statements from before a reset or restore are never returned. The caller checks permissions. Thread safe, and no I/O.
#pragma once

#include <map>

#include "common/base/lsn.h"
#include "common/base/threads/mutex.h"
#include "control/features/mcp/sql_session.h"

namespace helium::mcp {

// Returns what a migration must run to repeat one call of run_sql. That is an empty string if the call has committed
// no change. It is nullopt if the call has committed only a part of its changes, or may contain a password.
// `may_have_written` is false if it is certain that no transaction of the call has written anything.
std::optional<std::string> repeatable_sql(const std::string& sql, const SqlSession::Parameters& parameters,
                                          const SqlResults& results, bool may_have_written);

// The timeline that a branch is on now.
struct BranchTimeline {
  std::string id;
  int64_t created_at_ms = 0;  // Since 1970.
};

// The part of a timeline that comes after its last merge, or after its fork from a target.
struct UnmergedRange {
  Lsn first_lsn;
  // The target may also lack earlier changes, because the last merge was into another branch, or because they were made
  // on another timeline.
  bool is_incomplete = false;
};

class StatementLog {
 public:
  // A longer migration would not fit into a request. The oldest statements of a database are dropped first.
  static constexpr size_t kBytesPerDatabase = 48'000;
  // Beyond this number, the database that was written least recently is forgotten.
  static constexpr size_t kDatabasesMax = 500;

  explicit StatementLog(int64_t now_ms) : complete_since_ms_(now_ms) {}

  // `sql` is the result of repeatable_sql(). `lsn` is the end of the WAL just before the call.
  void add(const BranchTimeline& timeline, const std::string& database, Lsn lsn, const std::optional<std::string>& sql);

  struct Listing {
    std::vector<std::string> statements;  // One for each call, oldest first.
    bool is_incomplete = false;
  };
  Listing list(const BranchTimeline& timeline, const std::string& database, const UnmergedRange& range) const;

 private:
  struct Database {
    std::vector<std::pair<Lsn, std::string>> calls;
    Lsn complete_lsn;  // No call at or after this position is missing.
    size_t bytes = 0;
    int64_t created_at_ms = 0;  // That of the timeline.
    uint64_t last_use = 0;
  };

  mutable Mutex mutex_;
  std::map<std::pair<std::string, std::string>, Database> databases_ GUARDED_BY(mutex_);  // By timeline and name.
  int64_t complete_since_ms_ GUARDED_BY(mutex_);  // No database of a timeline that is at least this new was forgotten.
  uint64_t uses_ GUARDED_BY(mutex_) = 0;
};

}  // namespace helium::mcp
