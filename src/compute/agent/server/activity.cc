#include "compute/agent/server/activity.h"

#include <fmt/format.h>

namespace helium::agent {
namespace {

// Returns one row for each reason to stay awake, and one row with the fingerprint, which changes whenever a session
// starts, ends or runs a statement. Idle sessions and walsenders that have caught up are not a reason. A walsender that
// is not streaming yet counts like a session, because it may be copying a table or holding an exported snapshot.
constexpr const char* kActivityQuery = R"(
  WITH others AS (SELECT * FROM pg_stat_get_activity(NULL) WHERE pid <> pg_backend_pid())
  SELECT CASE WHEN starts_with(state, 'idle in') THEN 'open transaction'
              WHEN state = 'disabled' THEN 'session without track_activities' ELSE 'running query' END, ''
    FROM others WHERE coalesce(state, '') <> 'idle'
      AND (backend_type = 'client backend'
           OR pid IN (SELECT pid FROM pg_stat_get_wal_senders() WHERE state = 'startup'))
  UNION SELECT 'autovacuum', '' FROM others
    WHERE backend_type = 'autovacuum worker' AND starts_with(query, 'autovacuum:')
          AND (now() - backend_start < '30 min' OR query LIKE '%to prevent wraparound)')
  UNION SELECT 'subscription', '' FROM pg_subscription WHERE subenabled AND NOT pg_is_in_recovery()
  UNION SELECT 'advisory lock', '' FROM pg_lock_status() WHERE locktype = 'advisory' AND pid IS NOT NULL
  UNION SELECT 'backup, or a replica that catches up', '' FROM pg_stat_get_wal_senders() WHERE state IN ('backup', 'catchup')
  UNION SELECT '', concat_ws(' ', (SELECT sum(pg_stat_get_db_sessions(oid)) FROM pg_database) - {}, sum(pid), max(state_change))
    FROM others WHERE backend_type = 'client backend')";

}  // namespace

Result<Activity> query_activity(PgConnection& connection, uint64_t own_sessions) {
  HELIUM_ASSIGN(const auto rows, connection.query(fmt::format(kActivityQuery, own_sessions)));
  Activity activity;
  for (const std::vector<std::string>& row : rows) {
    if (!row[0].empty()) activity.keeps_awake.push_back(row[0]);
    activity.fingerprint += row[1];
  }
  activity.has_sessions = activity.fingerprint.contains(' ');  // Without any, it has only the count of past sessions.
  return activity;
}

}  // namespace helium::agent
