#include "compute/agent/server/statistics.h"

#include <fmt/format.h>

#include "compute/agent/postgres/owner_role.h"

namespace helium::agent {
namespace {

constexpr const char* kCountersQuery = R"(
  SELECT row_to_json(c) FROM (
    SELECT floor(extract(epoch FROM pg_postmaster_start_time()) * 1000) AS started_at, a.*, d.*,
           ARRAY(SELECT pid FROM pg_stat_activity) AS pids
    FROM (SELECT count(*) AS connections, count(*) FILTER (WHERE state = 'active') AS active_connections
          FROM pg_stat_activity WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()) a,
         (SELECT sum(xact_commit) AS commits, sum(xact_rollback) AS rollbacks,
                 sum(tup_inserted + tup_updated + tup_deleted) AS rows_written,
                 sum(blks_hit) AS buffer_hits, sum(blks_read) AS buffer_misses FROM pg_stat_database) d) c)";

constexpr const char* kSessionsQuery = R"(
  SELECT json_build_object(
    'sessions', ARRAY(
      SELECT json_build_object('pid', pid, 'role', usename, 'database', datname, 'application', application_name,
               'state', state, 'wait_event', wait_event, 'query', CASE WHEN {0} THEN query END,
               'connected_at', backend_start, 'transaction_started_at', xact_start, 'query_started_at', query_start,
               'blocked_by', CASE WHEN wait_event_type = 'Lock' THEN pg_blocking_pids(pid) ELSE '{{}}' END)
      FROM pg_stat_activity LEFT JOIN pg_authid r ON r.oid = usesysid
      WHERE backend_type = 'client backend' AND pid <> pg_backend_pid() ORDER BY xact_start, pid LIMIT 500),
    'locks', ARRAY(
      SELECT json_build_object('pid', pid, 'type', locktype, 'mode', mode, 'granted', granted, 'database', datname,
                               'relation_oid', relation::int8)
      FROM pg_locks LEFT JOIN pg_database d ON d.oid = database
      WHERE pid IS DISTINCT FROM pg_backend_pid() AND NOT (locktype = 'virtualxid' AND granted)
      ORDER BY granted, pid LIMIT 500)))";

// The agent does not call the extension's function, because a tenant may own its schema, and could put another function
// in its place at any moment. Only a superuser can change pg_catalog. The library keeps the entry points of its earlier
// versions, so these columns of version 1.8 fit PostgreSQL 14 to 19. It hides the texts of other roles' statements
// itself. The privileges must stay the default ones, because pg_dump would list them without the function.
constexpr const char* kStatementsFunction = R"(
  CREATE OR REPLACE FUNCTION pg_catalog.helium_statements(showtext bool) RETURNS TABLE (
    userid oid, dbid oid, queryid int8, query text,
    plans int8, total_plan_time float8, min_plan_time float8, max_plan_time float8, mean_plan_time float8,
    stddev_plan_time float8,
    calls int8, total_exec_time float8, min_exec_time float8, max_exec_time float8, mean_exec_time float8,
    stddev_exec_time float8,
    rows int8, shared_blks_hit int8, shared_blks_read int8, shared_blks_dirtied int8, shared_blks_written int8,
    local_blks_hit int8, local_blks_read int8, local_blks_dirtied int8, local_blks_written int8,
    temp_blks_read int8, temp_blks_written int8, blk_read_time float8, blk_write_time float8,
    wal_records int8, wal_fpi int8, wal_bytes numeric)
  LANGUAGE c STRICT AS 'pg_stat_statements', 'pg_stat_statements_1_8')";

constexpr const char* kFindStatementsFunction = R"(
  SELECT WHERE to_regprocedure('pg_catalog.helium_statements(bool)') IS NOT NULL
    AND current_setting('shared_preload_libraries') ~ 'pg_stat_statements')";

constexpr const char* kSlowQueriesQuery = R"(
  SELECT json_build_object('queries', ARRAY(
    SELECT json_build_object('query_id', queryid::text, 'role', rolname, 'database', datname, 'query', query::varchar(4000),
             'calls', calls, 'total_ms', total_exec_time, 'mean_ms', mean_exec_time, 'max_ms', max_exec_time,
             'rows', rows, 'blocks_hit', shared_blks_hit, 'blocks_read', shared_blks_read)
    FROM pg_catalog.helium_statements(true) JOIN pg_authid r ON r.oid = userid JOIN pg_database d ON d.oid = dbid
    WHERE {0} ORDER BY total_exec_time DESC LIMIT 100)))";

// Returns an SQL condition on a row of pg_authid: the role is a tenant's, so its queries may be shown.
std::string is_tenants_role() {
  return fmt::format("rolname <> 'cloud_admin' AND (NOT rolsuper OR {})", kOwnersAreSuperusers);
}

Result<std::string> read_json_value(PgConnection& connection, const std::string& query) {
  HELIUM_ASSIGN(const PgConnection::Rows rows, connection.query(query));
  if (rows.size() != 1 || rows[0].size() != 1) return fail(ErrorCode::kInternal, "the query returned no single value");
  return rows[0][0];
}

}  // namespace

Result<std::string> read_counters(PgConnection& connection) { return read_json_value(connection, kCountersQuery); }

Result<std::string> read_sessions(PgConnection& connection) {
  return read_json_value(connection, fmt::format(kSessionsQuery, is_tenants_role()));
}

Result<std::string> read_slow_queries(PgConnection& connection) {
  HELIUM_ASSIGN(const PgConnection::Rows found, connection.query(kFindStatementsFunction));
  if (found.empty()) return R"({"state":"disabled"})";
  return read_json_value(connection, fmt::format(kSlowQueriesQuery, is_tenants_role()));
}

std::string statements_function_sql() { return kStatementsFunction; }

}  // namespace helium::agent
