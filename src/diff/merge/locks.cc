#include "diff/merge/locks.h"

#include <fmt/format.h>

#include <algorithm>
#include <thread>

#include "common/base/threads/backoff.h"
#include "diff/base/job.h"
#include "diff/base/quote.h"
#include "diff/merge/outcome.h"

namespace helium::diff::merge {
namespace {

// This is longer than deadlock_timeout, after which PostgreSQL cancels an autovacuum that is in the way.
constexpr std::chrono::milliseconds kFirstLockTimeout{2000};
constexpr Backoff<std::chrono::milliseconds> kLaterLockTimeout{std::chrono::milliseconds(50),
                                                               std::chrono::milliseconds(400)};
// Writers queue behind a request for a lock. After it has timed out, they get this long to catch up.
constexpr std::chrono::milliseconds kPauseAfterFirstLock{1000};

constexpr const char* kListRelations = R"(
  SELECT c.oid, nspname, relname, relfilenode,
         CASE relkind WHEN 'S' THEN 'sequence' WHEN 'v' THEN 'view' WHEN 'm' THEN 'materialized view' ELSE 'table' END,
         relkind IN ('r', 'p') AND has_schema_privilege(n.oid, 'USAGE')
           AND has_table_privilege(c.oid, 'UPDATE, DELETE, TRUNCATE')
  FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
  WHERE c.oid >= 16384 AND relkind IN ('r', 'p', 'S', 'v', 'm') AND relpersistence <> 't' AND nspname <> 'helium')";

constexpr const char* kListOwnLocks = R"(
  SELECT relation, mode, pg_relation_filenode(relation) FROM pg_locks
  WHERE pid = pg_backend_pid() AND locktype = 'relation' AND relation >= 16384)";

Status request_lock(Session& session, const Lock& lock, std::chrono::milliseconds timeout) {
  HELIUM_TRY(session.execute(fmt::format("SET LOCAL lock_timeout = {}", timeout.count())));
  if (lock.locked_rows == nullptr) {
    HELIUM_TRY(session.execute(lock.statement));
    return {};
  }
  HELIUM_ASSIGN(const Row count, session.query_one(lock.statement));
  *lock.locked_rows = count.number(0);
  return {};
}

}  // namespace

Status take_locks(Session& session, std::vector<Lock> locks, Deadline deadline) {
  if (locks.empty()) return {};
  HELIUM_ASSIGN(const Row previous, session.query_one("SELECT current_setting('lock_timeout')"));
  HELIUM_TRY(session.execute("SAVEPOINT locks"));
  for (size_t next = 0, failures = 0; next < locks.size();) {
    const auto remaining = std::chrono::ceil<std::chrono::milliseconds>(deadline - std::chrono::steady_clock::now());
    const bool may_wait = next == 0 && locks[next].locked_rows == nullptr;
    const std::chrono::milliseconds timeout =
        may_wait ? std::clamp(remaining, kLaterLockTimeout.first, kFirstLockTimeout) : kLaterLockTimeout.at(failures);
    const Status locked = request_lock(session, locks[next], timeout);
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
    if (next == 0) std::this_thread::sleep_for(may_wait ? kPauseAfterFirstLock : timeout);
    std::rotate(locks.begin(), locks.begin() + next, locks.begin() + next + 1);
    next = 0;
    ++failures;
  }
  HELIUM_TRY(session.execute("RELEASE locks"));
  HELIUM_TRY(session.query("SELECT set_config('lock_timeout', $1, true)", {previous.value(0)}));
  return {};
}

Result<RelationsBefore> RelationsBefore::read(Session& session) {
  HELIUM_ASSIGN(const std::vector<Row> rows, session.query(kListRelations));
  RelationsBefore before;
  for (const Row& row : rows)
    before.relations_[row.oid(0)] = {{row.text(1), row.text(2), row.text(4)}, row.oid(3), row.boolean(5)};
  return before;
}

std::vector<Lock> RelationsBefore::statements_for(const std::vector<RelationLock>& locks) const {
  std::map<std::string, size_t> modes;
  for (const RelationLock& lock : locks) modes[quote_qualified(lock.schema, lock.name)] = lock.mode;
  std::vector<Lock> statements;
  for (const auto& [oid, entry] : relations_) {
    const auto found = modes.find(quote_qualified(entry.relation.schema, entry.relation.name));
    if (found == modes.end() || !entry.may_lock) continue;
    statements.push_back({fmt::format("table {}.{}", entry.relation.schema, entry.relation.name),
                          fmt::format("LOCK TABLE ONLY {} IN {} MODE", found->first, kLockModes[found->second].name)});
  }
  return statements;
}

Result<std::vector<RelationLock>> RelationsBefore::held_locks(Session& session) const {
  HELIUM_ASSIGN(const std::vector<Row> rows, session.query(kListOwnLocks));
  std::map<uint32_t, RelationLock> held;
  for (const Row& row : rows) {
    const auto entry = relations_.find(row.oid(0));
    const auto* found = std::ranges::find(kLockModes, row.text(1), &LockMode::name_in_pg_locks);
    if (entry == relations_.end() || found == std::end(kLockModes)) continue;
    const bool is_sequence = entry->second.relation.kind == "sequence";
    if (is_sequence && found == kLockModes) continue;  // nextval() takes that lock, which stops nobody.
    RelationLock& lock = held.emplace(row.oid(0), entry->second.relation).first->second;
    lock.mode = std::max(lock.mode, static_cast<size_t>(found - kLockModes));
    lock.is_rewritten = !is_sequence && !row.is_null(2) && row.oid(2) != entry->second.file;
  }
  std::vector<RelationLock> locks;
  for (auto& [oid, lock] : held) locks.push_back(std::move(lock));
  std::ranges::stable_sort(locks, std::greater(), &RelationLock::mode);
  return locks;
}

}  // namespace helium::diff::merge
