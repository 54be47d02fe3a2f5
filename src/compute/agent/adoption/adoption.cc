#include "compute/agent/adoption/adoption.h"

#include <fmt/format.h>
#include "common/base/log.h"
#include "common/wire/source/adopted_roles.h"
#include "compute/agent/adoption/object_owners.h"
#include "compute/agent/postgres/drop_in_use.h"
#include "compute/agent/postgres/owner_role.h"
#include "compute/agent/postgres/superuser_removal.h"
#include "compute/agent/server/catalog.h"

namespace helium::agent {
namespace {

// Parallel workers would wait for the end of the adoption. The record of that end follows all commits in the WAL, so
// they need not wait for the safekeepers.
constexpr const char* kAdoptionSettings = R"(
  SET max_parallel_workers = 0; SET max_parallel_workers_per_gather = 0; SET max_parallel_maintenance_workers = 0;
  SET synchronous_commit = off; SET session_replication_role = replica)";

// Lists the roles that become members of helium_owner, as SQL literals. {0} is true to include the owners of databases.
// {1} is the successor.
constexpr const char* kListNewOwners = R"(
  SELECT quote_literal(rolname), rolsuper FROM pg_authid r, LATERAL (SELECT r.oid IN (SELECT datdba FROM pg_database
    WHERE datname <> 'postgres')) d (has_database)
  WHERE oid <> 10 AND rolname !~ '^(pg_|helium_)' AND (rolsuper OR oid = {1} OR {0} AND oid IN (SELECT datdba FROM pg_database))
  ORDER BY has_database DESC, oid)";

// Only the operator chooses the libraries that a session loads. One that is missing here would also prevent logins.
constexpr const char* kRemoveLibrarySettings = R"(
  UPDATE pg_db_role_setting SET setconfig = (SELECT array_agg(s) FROM unnest(setconfig) s WHERE s !~* pattern)
    FROM (VALUES ('^([a-z]+_preload_libraries|dynamic_library_path|extension_control_path)=')) p (pattern)
    WHERE EXISTS (SELECT FROM unnest(setconfig) s WHERE s ~* pattern);
  DELETE FROM pg_db_role_setting WHERE setconfig IS NULL)";

// Each of the following queries returns statements to run.

constexpr const char* kCreatePostgresDatabase = R"(
  SELECT 'CREATE DATABASE postgres TEMPLATE template0'
  WHERE NOT EXISTS (SELECT FROM pg_database WHERE datname = 'postgres'))";

// Lets the former superuser {} go on changing the objects of other roles. Memberships cannot form a cycle.
constexpr const char* kGrantObjectOwners = R"(
  SELECT format('GRANT %I TO %I', r.rolname, s.rolname) FROM pg_authid r, pg_authid s
  WHERE s.rolname = {} AND r.rolname !~ '^pg_' AND NOT pg_has_role(r.oid, s.oid, 'MEMBER')
    AND (r.oid = {} OR r.oid IN (SELECT refobjid FROM pg_shdepend WHERE deptype = 'o')))";

constexpr const char* kRevokeParameters = R"(
  SELECT DISTINCT format('REVOKE ALL ON PARAMETER %I FROM %s CASCADE', parname,
                         CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END)
  FROM pg_parameter_acl, aclexplode(paracl) WHERE grantee <> 10 AND parname <> 'session_replication_role')";

// The user of pg_rewind has such grants, for example.
constexpr const char* kRevokeFileFunctions = R"(
  SELECT DISTINCT format('REVOKE ALL ON FUNCTION %s FROM %s CASCADE', oid::regprocedure,
                         CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END)
  FROM pg_proc, aclexplode(proacl) WHERE grantee <> 10 AND proowner = 10 AND proname IN (
    'pg_read_file', 'pg_read_binary_file', 'pg_ls_dir', 'pg_stat_file', 'lo_import', 'lo_export', 'pg_file_write',
    'pg_file_rename', 'pg_file_unlink', 'dblink_connect_u'))";

constexpr const char* kDeactivateCronJobs = R"(
  SELECT 'UPDATE cron.job SET active = false WHERE active' FROM pg_extension WHERE extname = 'pg_cron')";

// The source may have used log_cnt further values without writing WAL (docs/decisions/0018-wal-for-new-files.md).
constexpr const char* kSkipUnloggedValues = R"(
  SELECT format('SELECT setval(%s::oid, least(greatest(last_value + log_cnt::numeric * %s, %s), %s)::int8) FROM %s '
                'WHERE log_cnt > 0 AND is_called', oid, seqincrement, seqmin, seqmax, oid::regclass)
  FROM pg_sequence JOIN pg_class ON oid = seqrelid WHERE relpersistence = 'p' AND oid NOT IN (
    SELECT relation FROM pg_locks JOIN pg_database d ON d.oid = database
    WHERE datname = current_database() AND relation IS NOT NULL AND mode !~ '^(AccessShare|Row)'))";

// The collations 950 and 951 are C and POSIX, which never change. The functions of an index may rely on the
// application's search path. They get it unless they would run as a superuser.
constexpr const char* kRebuildCollatedIndexes = R"(
  SELECT format('SELECT set_config(''search_path'', %L, true); REINDEX INDEX %s',
    CASE relowner WHEN 10 THEN 'pg_catalog' ELSE concat_ws(', ', 'pg_catalog',
      (SELECT nullif(btrim(substr(s, length('search_path=') + 1)), '') FROM pg_db_role_setting, unnest(setconfig) s
       WHERE starts_with(s, 'search_path=') AND setrole IN (0, relowner)
         AND setdatabase IN (0, (SELECT oid FROM pg_database WHERE datname = current_database()))
       ORDER BY setrole DESC, setdatabase DESC LIMIT 1),
      '"$user", public', relnamespace::regnamespace,
      (SELECT string_agg(DISTINCT extnamespace::regnamespace::text, ', ') FROM pg_extension)) END, oid::regclass)
  FROM pg_index JOIN pg_class ON oid = indexrelid
  WHERE oid >= 16384 AND relkind = 'i' AND relpersistence = 'p' AND indisvalid AND (
    NOT indcollation::oid[] <@ '{0, 950, 951}' OR concat(indexprs, indpred) ~ ':inputcollid (?!(0|950|951) )'))";

// Runs the statements that `query` returns. A transaction has at most kBatchSize of them, which bounds its locks.
Status run_in_batches(PgConnection& connection, const std::string& query) {
  constexpr size_t kBatchSize = 100;
  HELIUM_ASSIGN(const PgConnection::Rows statements, connection.query(query));
  std::string batch;
  for (size_t count = 1; count <= statements.size(); ++count) {
    batch += statements[count - 1][0] + ";";
    if (count % kBatchSize == 0 || count == statements.size()) HELIUM_TRY(connection.query(std::exchange(batch, "")));
  }
  return {};
}

// The roles change in one transaction, because a repeated adoption could not tell which of them had been superusers.
// Those get BYPASSRLS, because their queries, views and functions would otherwise silently return fewer rows.
Status adopt_roles(EndpointSpec spec, PgConnection& main) {
  const bool is_cutover = spec.adoption->is_cutover;
  // The start gives the owners the rights of their project afterwards.
  spec.owner_rights = {};
  HELIUM_TRY(apply_owner_rights(main, spec));
  HELIUM_ASSIGN(const auto owners,
                main.query("BEGIN;" + fmt::format(kListNewOwners, !is_cutover, wire::kSuccessorOid)));
  HELIUM_TRY(main.query(
      "UPDATE pg_authid SET rolreplication = false WHERE rolreplication AND oid <> 10;"
      "UPDATE pg_authid SET rolinherit = true, rolcreatedb = true, rolbypassrls = true, rolconnlimit = -1 WHERE rolsuper AND oid <> 10"));
  HELIUM_TRY(demote_roles(spec, main, BypassRls::kStays));
  for (const std::vector<std::string>& row : owners) {
    if (row[1] == "t") HELIUM_TRY(run_in_batches(main, fmt::format(kGrantObjectOwners, row[0], wire::kSuccessorOid)));
  }
  for (const std::vector<std::string>& row : owners) HELIUM_TRY(add_owner(main, spec, row[0]));
  if (!is_cutover) {
    HELIUM_TRY(
        main.query(fmt::format("UPDATE pg_authid SET rolcanlogin = true, rolinherit = true, rolvaliduntil = NULL "
                               "WHERE rolname !~ '^pg_' AND (oid = {} OR oid IN (SELECT datdba FROM pg_database))",
                               wire::kSuccessorOid)));
  }
  if (spec.pg_version >= 15) HELIUM_TRY(run_in_batches(main, kRevokeParameters));
  HELIUM_TRY(main.query(fmt::format("{}; COMMIT", kRemoveLibrarySettings)));
  return {};
}

// PostgreSQL evaluates the expressions of an index as the table's owner, who is no superuser by now.
Status rebuild_collated_indexes(int pg_version, PgConnection& connection) {
  HELIUM_ASSIGN(const auto statements, connection.query(kRebuildCollatedIndexes));
  size_t number = 0;
  for (const std::vector<std::string>& row : statements) {
    log::info("rebuilding an index for this machine's collations", {{"number", ++number}, {"of", statements.size()}});
    HELIUM_TRY(connection.query(row[0]));
  }
  HELIUM_TRY(connection.query(
      "UPDATE pg_collation SET collversion = pg_collation_actual_version(oid) WHERE collversion IS NOT NULL AND oid IN "
      "(SELECT refobjid FROM pg_depend WHERE refclassid = 'pg_collation'::regclass)"));
  if (pg_version < 15) return {};
  HELIUM_TRY(connection.query(
      "UPDATE pg_database SET datcollversion = pg_database_collation_actual_version(oid) WHERE datname = current_database()"));
  return {};
}

// Removes what the logical mode needs only while it follows (follower/logical/target.h). The first step has renamed
// such roles of a physical source.
Status remove_applier(const HostPort& postgres, PgConnection& main) {
  HELIUM_ASSIGN(const auto found, main.query("SELECT FROM pg_authid WHERE rolname = 'helium_applier'"));
  if (found.empty()) return {};
  HELIUM_TRY(for_each_database(postgres, main, [](PgConnection& connection) -> Status {
    HELIUM_ASSIGN(
        const auto unfinished,
        connection.query("SELECT FROM pg_namespace WHERE nspname = 'helium' AND nspowner = 'helium_applier'::regrole"));
    if (!unfinished.empty())
      return fail(ErrorCode::kInvalid, "this state is older than the first copy of the source", "Choose a later time.");
    HELIUM_TRY(connection.query(
        "SET synchronous_commit = off; DROP TABLE IF EXISTS helium.source_state; DROP OWNED BY helium_applier, helium_source_roles"));
    return {};
  }));
  HELIUM_TRY(main.query("DROP ROLE helium_applier, helium_source_roles"));
  return {};
}

Status adopt_database(const EndpointSpec& spec, PgConnection& connection) {
  HELIUM_TRY(connection.query(kAdoptionSettings));
  HELIUM_TRY(reassign_local_objects(connection));
  HELIUM_TRY(without_event_triggers(connection, [&] { return run_in_batches(connection, kRevokeFileFunctions); }));
  if (!spec.adoption->is_cutover) {
    // An ordinary role can now replace the function of an event trigger, which a superuser's command would then run.
    HELIUM_TRY(connection.query("UPDATE pg_event_trigger SET evtenabled = 'D' WHERE NOT EXISTS (SELECT FROM pg_depend "
                                "WHERE classid = 'pg_proc'::regclass AND objid = evtfoid AND deptype = 'e')"));
    HELIUM_TRY(run_in_batches(connection, kDeactivateCronJobs));
  }
  HELIUM_TRY(run_in_batches(connection, kSkipUnloggedValues));
  return spec.adoption->needs_reindex ? rebuild_collated_indexes(spec.pg_version, connection) : Status();
}

}  // namespace

Status adopt_source_data(const EndpointSpec& spec) {
  HELIUM_ASSIGN(PgConnection main, connect_without_logging(spec.pg_address));
  HELIUM_TRY(main.query(kAdoptionSettings));
  if (!spec.adoption->is_cutover) {
    HELIUM_TRY(roll_back_prepared_transactions(spec.pg_address, main));
    HELIUM_TRY(main.query("UPDATE pg_authid SET rolpassword = NULL WHERE rolpassword IS NOT NULL"));
  }
  HELIUM_TRY(run_in_batches(main, kCreatePostgresDatabase));
  HELIUM_TRY(remove_applier(spec.pg_address, main));
  HELIUM_TRY(reassign_shared_objects(main));
  HELIUM_TRY(for_each_database(spec.pg_address, main, [](PgConnection& connection) -> Status {
    HELIUM_TRY(connection.query(kAdoptionSettings));
    return take_over_extension_objects(connection);
  }));
  HELIUM_TRY(adopt_roles(spec, main));
  return for_each_database(spec.pg_address, main,
                           [&](PgConnection& connection) { return adopt_database(spec, connection); });
}

}  // namespace helium::agent
