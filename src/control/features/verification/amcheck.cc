#include "control/features/verification/amcheck.h"

#include <fmt/format.h>
#include <sstream>
#include "control/core/catalog/client_program.h"
#include "control/core/computes/endpoint_sockets.h"

namespace helium::verification {
namespace {

// The limit -2 marks a database whose DROP DATABASE was interrupted. A prepared transaction may have locked a setting.
constexpr const char* kOpenDatabases = R"(
SET synchronous_commit = local;
SET lock_timeout = '1min';
DELETE FROM pg_db_role_setting WHERE ctid = ANY (ARRAY(SELECT ctid FROM pg_db_role_setting FOR UPDATE SKIP LOCKED));
UPDATE pg_database SET datallowconn = true WHERE NOT datallowconn AND datname <> 'template0';
SELECT datname FROM pg_database WHERE datallowconn AND datconnlimit <> -2 ORDER BY 1)";

// The functions are declared directly, so that the check does not depend on the extensions of the database. A prepared
// transaction never releases its locks here, so the relations that it has locked exclusively are left out. The OIDs 2
// and 403 are those of the access methods heap and btree.
constexpr const char* kCheckDatabase = R"(
BEGIN;
SET lock_timeout = '1min';
SET jit = off;
UPDATE pg_event_trigger SET evtenabled = 'D';
CREATE FUNCTION pg_temp.check_index(regclass, heapallindexed bool) RETURNS void
  AS '$libdir/amcheck', 'bt_index_check' LANGUAGE C STRICT;
CREATE FUNCTION pg_temp.check_table(regclass, on_error_stop bool, check_toast bool, skip text, int8, int8,
    OUT blkno int8, OUT offnum int4, OUT attnum int4, OUT msg text) RETURNS SETOF record
  AS '$libdir/amcheck', 'verify_heapam' LANGUAGE C;
WITH relations AS MATERIALIZED (
  SELECT oid, relkind, relam FROM pg_class c WHERE relpersistence = 'p' AND NOT EXISTS (
    SELECT FROM pg_locks JOIN pg_database d ON d.oid = database
    WHERE relation = c.oid AND datname = current_database() AND pid IS NULL AND mode = 'AccessExclusiveLock')),
tables AS MATERIALIZED (SELECT oid FROM relations WHERE relkind IN ('r', 'm', 't') AND relam = 2)
SELECT coalesce(
  (SELECT format('table %s, block %s: %s', oid::regclass, blkno, msg)
   FROM tables, pg_temp.check_table(oid, true, true, 'none', NULL, NULL) LIMIT 1),
  (SELECT format('checked %s tables and %s indexes', (SELECT count(*) FROM tables),
                 count(pg_temp.check_index(indexrelid, indexprs IS NULL AND indpred IS NULL)))
   FROM pg_index JOIN relations ON oid = indexrelid
   WHERE relkind = 'i' AND relam = 403 AND indisvalid AND indisready AND indrelid IN (TABLE tables))))";

}  // namespace

Status run_amcheck(const state::Cluster& cluster, const state::Endpoint& endpoint,
                   const std::function<void(const std::string&)>& report) {
  HELIUM_ASSIGN(const control::SocketDir sockets, control::open_socket_dir(cluster, endpoint));
  const auto query = [&](const std::string& database, const char* sql) -> Result<std::vector<std::string>> {
    const control::ClientProgram psql{.name = "psql",
                                      .arguments = {"-XAtq", "--record-separator-zero", "-c", sql},
                                      .database = database,
                                      .timeout = std::chrono::hours(24),
                                      .output_bytes_max = 1 << 20,
                                      .memory_bytes_max = 256 << 20};
    HELIUM_ASSIGN(const process::ProgramResult result,
                  control::run_client_program(cluster, endpoint, sockets.dir, psql));
    std::vector<std::string> rows;
    std::istringstream output(result.output);
    for (std::string row; std::getline(output, row, '\0');) rows.push_back(row);
    if (result.status == 0 && !rows.empty()) return rows;
    return fail(ErrorCode::kCorrupt,
                fmt::format("database '{}': {}", database,
                            result.error.empty() ? "psql has failed without a message" : result.error));
  };
  HELIUM_ASSIGN(const std::vector<std::string> databases, query("postgres", kOpenDatabases));
  for (const std::string& database : databases) {
    HELIUM_ASSIGN(const std::vector<std::string> rows, query(database, kCheckDatabase));
    const std::string line = fmt::format("database '{}': {}", database, rows.front());
    if (!rows.front().starts_with("checked ")) return fail(ErrorCode::kCorrupt, line);
    report(line);
  }
  return {};
}

}  // namespace helium::verification
