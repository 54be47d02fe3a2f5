#include "compute/agent/postgres/drop_in_use.h"

#include <fmt/format.h>

#include "compute/agent/server/catalog.h"

namespace helium::agent {
namespace {

// This query generates REVOKE statements for the grants to or by the role {0} whose grantor is not the object's owner.
// DROP OWNED does not revoke such grants. Only the grantor can, so each statement runs as the grantor, which is given
// USAGE on the schema temporarily if it needs that to name the object. Grants that depend on other grants are revoked
// first, so that each grantor still has its grant option when its statement runs.
constexpr const char* kRevokeOtherGrants = R"(
  WITH acls (classid, objid, objsubid, kind, owner, acl) AS (
    SELECT tableoid, oid, 0, CASE relkind WHEN 'S' THEN 'SEQUENCE' ELSE 'TABLE' END, relowner, relacl FROM pg_class
    UNION ALL SELECT c.tableoid, c.oid, attnum, 'TABLE', relowner, attacl
              FROM pg_attribute JOIN pg_class c ON c.oid = attrelid WHERE attacl IS NOT NULL AND NOT attisdropped
    UNION ALL SELECT tableoid, oid, 0, 'ROUTINE', proowner, proacl FROM pg_proc
    UNION ALL SELECT tableoid, oid, 0, 'SCHEMA', nspowner, nspacl FROM pg_namespace
    UNION ALL SELECT tableoid, oid, 0, 'TYPE', typowner, typacl FROM pg_type
    UNION ALL SELECT tableoid, oid, 0, 'LANGUAGE', lanowner, lanacl FROM pg_language
    UNION ALL SELECT 'pg_largeobject'::regclass::oid, oid, 0, 'LARGE OBJECT', lomowner, lomacl
              FROM pg_largeobject_metadata
    UNION ALL SELECT tableoid, oid, 0, 'FOREIGN DATA WRAPPER', fdwowner, fdwacl FROM pg_foreign_data_wrapper
    UNION ALL SELECT tableoid, oid, 0, 'FOREIGN SERVER', srvowner, srvacl FROM pg_foreign_server
    UNION ALL SELECT tableoid, oid, 0, 'DATABASE', datdba, datacl FROM pg_database
    UNION ALL SELECT tableoid, oid, 0, 'TABLESPACE', spcowner, spcacl FROM pg_tablespace),
  grants AS MATERIALIZED (
    SELECT acls.*, g.* FROM acls, aclexplode(acl) g WHERE {0} IN (grantee, grantor) AND grantor <> owner
    ORDER BY grantor <> {0}, objsubid = 0, is_grantable LIMIT 1000)
  SELECT concat(
    CASE WHEN lacks_usage THEN format('GRANT USAGE ON SCHEMA %s TO %s; ', o.schema, grantor::regrole) END,
    format('SET ROLE %s; REVOKE %s %s ON %s %s FROM %s CASCADE; SET ROLE NONE; ', grantor::regrole, privilege_type,
           (SELECT format('(%I)', attname) FROM pg_attribute WHERE attrelid = objid AND attnum = nullif(objsubid, 0)),
           kind, o.identity, CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END),
    CASE WHEN lacks_usage THEN format('REVOKE USAGE ON SCHEMA %s FROM %s', o.schema, grantor::regrole) END)
  FROM grants, pg_identify_object(classid, objid, 0) o,
       LATERAL (SELECT NOT has_schema_privilege(grantor, o.schema::regnamespace::oid, 'USAGE') AS lacks_usage) u)";

// This query generates the statement that reassigns the objects of the role {0} to the database's owner, or to the role
// helium_orphans if that owner is too privileged. SECURITY DEFINER functions, views and index expressions run with
// their owner's rights. So a tenant's objects must never pass to a superuser, or to a role that can use the server's
// files or programs. Up to PostgreSQL 15, a role with CREATEROLE can obtain those rights. {1} is kIsSuperuser.
constexpr const char* kReassignOwned = R"(
  WITH dangerous AS (SELECT oid FROM pg_authid
                     WHERE rolname IN ('pg_execute_server_program', 'pg_read_server_files', 'pg_write_server_files')
                           OR (rolcreaterole AND current_setting('server_version_num')::int < 160000)),
  heir AS (SELECT CASE WHEN {1} OR EXISTS (SELECT FROM dangerous WHERE pg_has_role(r.oid, dangerous.oid, 'MEMBER'))
                       THEN 'helium_orphans' ELSE rolname END AS name
           FROM pg_database d JOIN pg_authid r ON r.oid = datdba WHERE datname = current_database())
  SELECT concat(CASE WHEN NOT EXISTS (SELECT FROM pg_authid WHERE rolname = name)
                     THEN format('CREATE ROLE %I; ', name) END,
                format('REASSIGN OWNED BY %s TO %I', {0}::regrole, name))
  FROM heir
  WHERE EXISTS (SELECT FROM pg_shdepend WHERE refclassid = 'pg_authid'::regclass AND refobjid = {0} AND deptype = 'o'
                AND dbid IN (0, (SELECT oid FROM pg_database WHERE datname = current_database()))))";

std::string oid_literal(std::string_view oid) { return fmt::format("'{}'::oid", oid); }

// Runs `query` and then executes each row that it returns as a statement. Names stay in the server's encoding, and the
// server quotes them.
Status run_generated(PgConnection& connection, const std::string& query) {
  HELIUM_ASSIGN(const auto statements, run_api_statement(connection, query));
  for (const auto& row : statements) HELIUM_TRY(run_api_statement(connection, row[0]));
  return {};
}

// Applies `flags`, such as "datallowconn = true", by updating the database's pg_database row directly. ALTER DATABASE
// is not used, because it ends the session if an interrupted DROP DATABASE has left the database invalid.
Status set_database_flags(PgConnection& main, const std::string& database, std::string_view flags) {
  HELIUM_TRY(run_api_statement(main, fmt::format("UPDATE pg_database SET {} WHERE oid = {}", flags, database)));
  return {};
}

Status remove_role_dependencies(PgConnection& connection, const std::string& role) {
  return without_event_triggers(connection, [&]() -> Status {
    HELIUM_TRY(run_generated(connection, fmt::format(kReassignOwned, role, kIsSuperuser)));
    for (PgConnection::Rows before;;) {
      HELIUM_ASSIGN(const auto revokes, run_api_statement(connection, fmt::format(kRevokeOtherGrants, role)));
      if (revokes.empty() || revokes == before) break;  // DROP ROLE will report the grants that cannot be revoked.
      for (const auto& row : revokes) HELIUM_TRY(run_api_statement(connection, row[0]));
      before = revokes;
    }
    return run_generated(connection, fmt::format("SELECT 'DROP OWNED BY ' || {}::regrole", role));
  });
}

// Terminates the processes that the query `pids` returns, and waits for them. All are signaled first, so that they exit
// concurrently.
Status terminate_processes(PgConnection& main, const std::string& pids) {
  HELIUM_TRY(run_api_statement(main, fmt::format("SELECT pg_terminate_backend(pid) FROM ({0}) p (pid); "
                                                 "SELECT pg_terminate_backend(pid, 5000) FROM ({0}) p (pid)",
                                                 pids)));
  return {};
}

Status drop_role_and_dependencies(const HostPort& postgres, PgConnection& main, const std::string& role) {
  const std::string sessions = "SELECT pid FROM pg_stat_get_activity(NULL) WHERE usesysid = " + role;
  HELIUM_TRY(terminate_processes(main, sessions));
  HELIUM_ASSIGN(
      const auto databases,
      run_api_statement(main, "SELECT DISTINCT dbid FROM pg_shdepend WHERE refclassid = 'pg_authid'::regclass "
                              "AND dbid <> 0 AND refobjid = " +
                                  role));
  for (const auto& row : databases) {
    HELIUM_ASSIGN(PgConnection connection, connect_to_database(postgres, main, oid_literal(row[0])));
    HELIUM_TRY(remove_role_dependencies(connection, role));
  }
  HELIUM_TRY(
      remove_role_dependencies(main, role));  // This handles shared objects: databases, tablespaces and memberships.
  HELIUM_TRY(run_generated(main, fmt::format("SELECT 'DROP ROLE ' || {}::regrole", role)));
  // Terminate the role's sessions again, because a login that was in progress the first time may have completed since.
  return terminate_processes(main, sessions);
}

// Prepared transactions and subscriptions can be removed only from inside their database.
Status remove_database_dependencies(const HostPort& postgres, PgConnection& main, const std::string& database) {
  const std::string rollbacks =
      "SELECT format('ROLLBACK PREPARED %L', gid) FROM pg_prepared_xact() WHERE dbid = " + database;
  const std::string drops =
      "SELECT format('ALTER SUBSCRIPTION %1$I DISABLE; ALTER SUBSCRIPTION %1$I SET (slot_name = NONE); "
      "DROP SUBSCRIPTION %1$I', subname) FROM pg_subscription WHERE subdbid = " +
      database;
  HELIUM_ASSIGN(const auto needed, run_api_statement(main, fmt::format("{} UNION ALL {} LIMIT 1", rollbacks, drops)));
  if (needed.empty()) return {};
  HELIUM_ASSIGN(PgConnection connection, connect_to_database(postgres, main, database));
  HELIUM_TRY(run_generated(connection, rollbacks));
  return without_event_triggers(connection, [&] { return run_generated(connection, drops); });
}

}  // namespace

Result<PgConnection> connect_to_database(const HostPort& postgres, PgConnection& main, const std::string& database) {
  HELIUM_ASSIGN(const auto rows,
                run_api_statement(main, "SELECT datname, datallowconn FROM pg_database WHERE oid = " + database));
  if (rows.empty()) return fail(ErrorCode::kUnavailable, "a database was dropped concurrently");
  const bool is_closed = rows[0][1] == "f";
  if (is_closed) HELIUM_TRY(set_database_flags(main, database, "datallowconn = true"));
  Result<PgConnection> connection = connect_without_logging(postgres, rows[0][0]);
  if (is_closed) HELIUM_TRY(set_database_flags(main, database, "datallowconn = false"));
  return connection;
}

// The connection limit -2 marks a database whose DROP DATABASE was interrupted. Nobody can connect to it.
Status for_each_database(const HostPort& postgres, PgConnection& main,
                         const std::function<Status(PgConnection&)>& work) {
  HELIUM_ASSIGN(
      const auto databases,
      run_api_statement(main, "SELECT oid FROM pg_database WHERE datname <> 'template0' AND datconnlimit <> -2"));
  for (const std::vector<std::string>& row : databases) {
    HELIUM_ASSIGN(PgConnection connection, connect_to_database(postgres, main, oid_literal(row[0])));
    HELIUM_TRY(work(connection));
  }
  return {};
}

Status roll_back_prepared_transactions(const HostPort& postgres, PgConnection& main) {
  HELIUM_ASSIGN(const auto databases, run_api_statement(main, "SELECT dbid FROM pg_prepared_xact() GROUP BY dbid"));
  for (const std::vector<std::string>& row : databases) {
    const std::string database = oid_literal(row[0]);
    HELIUM_ASSIGN(PgConnection connection, connect_to_database(postgres, main, database));
    HELIUM_TRY(run_generated(
        connection, "SELECT format('ROLLBACK PREPARED %L', gid) FROM pg_prepared_xact() WHERE dbid = " + database));
  }
  return {};
}

Status without_event_triggers(PgConnection& connection, const std::function<Status()>& work) {
  HELIUM_ASSIGN(const auto triggers,
                run_api_statement(connection, "BEGIN; SELECT oid, evtenabled FROM pg_event_trigger"));
  if (!triggers.empty()) HELIUM_TRY(run_api_statement(connection, "UPDATE pg_event_trigger SET evtenabled = 'D'"));
  HELIUM_TRY(work());
  for (const auto& row : triggers) {
    HELIUM_TRY(run_api_statement(connection, fmt::format("UPDATE pg_event_trigger SET evtenabled = '{}' WHERE oid = {}",
                                                         row[1], oid_literal(row[0]))));
  }
  HELIUM_TRY(run_api_statement(connection, "COMMIT"));
  return {};
}

Status drop_role_in_use(const HostPort& postgres, uint32_t role_oid) {
  const std::string role = oid_literal(std::to_string(role_oid));
  HELIUM_ASSIGN(PgConnection main, connect_without_logging(postgres));
  HELIUM_ASSIGN(const auto owned,
                run_api_statement(main, "SELECT datname FROM pg_database WHERE datdba = " + role + " LIMIT 1"));
  if (!owned.empty()) {
    return fail(ErrorCode::kExists, fmt::format("database \"{}\" depends on this role", owned[0][0]),
                "Change the owner of the database, or delete the database first.");
  }
  // Forbid logins while the role is dropped. Otherwise a connection pool would log in again at once, and lock or create
  // objects.
  const auto set_login = [&](std::string_view to) {
    return run_api_statement(main, fmt::format("UPDATE pg_authid SET rolcanlogin = {0} WHERE oid = {1} "
                                               "AND rolcanlogin <> {0} RETURNING oid",
                                               to, role));
  };
  HELIUM_ASSIGN(const auto could_log_in, set_login("false"));
  const Status done = drop_role_and_dependencies(postgres, main, role);
  if (!done && !could_log_in.empty()) (void)set_login("true");
  return done;
}

Status drop_database_in_use(const HostPort& postgres, uint32_t database_oid) {
  const std::string database = oid_literal(std::to_string(database_oid));
  const std::string row = " FROM pg_database WHERE oid = " + database;
  HELIUM_ASSIGN(PgConnection main, connect_without_logging(postgres));
  HELIUM_TRY(remove_database_dependencies(postgres, main, database));
  const std::string flags_query = "SELECT format('datistemplate = %L, datallowconn = %L', datistemplate, datallowconn)";
  HELIUM_ASSIGN(const auto flags, run_api_statement(main, flags_query + row));
  if (flags.empty()) return {};
  // DROP DATABASE fails if one of the database's logical replication slots is in use. So forbid new connections, which
  // keeps the slots' clients from reconnecting, and then terminate those clients.
  HELIUM_TRY(set_database_flags(main, database, "datistemplate = false, datallowconn = false"));
  Status done = terminate_processes(main, "SELECT active_pid FROM pg_replication_slots WHERE datoid = " + database);
  if (done) done = run_generated(main, "SELECT format('DROP DATABASE %I WITH (FORCE)', datname)" + row);
  if (!done) (void)set_database_flags(main, database, flags[0][0]);
  return done;
}

}  // namespace helium::agent
