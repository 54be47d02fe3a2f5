#include "compute/agent/adoption/admin_role.h"

#include <fmt/format.h>
#include <sys/mman.h>
#include "common/io/durable_file.h"
#include "common/wire/source/adopted_roles.h"
#include "compute/agent/postgres/log_tail.h"

namespace helium::agent {
namespace {

constexpr const char* kSingleUserSettings[] = {"exit_on_error=on",
                                               "search_path=pg_catalog",
                                               "lock_timeout=10s",
                                               "statement_timeout=0",
                                               "default_transaction_read_only=off",
                                               "jit=off",
                                               "shared_preload_libraries=",
                                               "session_preload_libraries=",
                                               "local_preload_libraries=",
                                               "log_checkpoints=off",
                                               "log_min_error_statement=panic"};

// The script is one transaction. {0} is the OID of the successor, and {1} is the prefix for reserved names. The
// successor begins as a superuser, so that the second step treats it like the source's other superusers.
// If {2} is true, the passwords go first, because any other change of a role can copy its verifier to the WAL.
// A role that a prepared transaction has locked is left to the second step.
constexpr const char* kCreateAdminRole = R"(
  UPDATE pg_authid SET rolpassword = NULL WHERE {2}
    AND oid IN (SELECT oid FROM pg_authid WHERE rolpassword <> '' FOR UPDATE SKIP LOCKED);
  UPDATE pg_authid SET rolname = CASE WHEN to_regrole(quote_ident('{1}' || rolname)) IS NULL THEN '{1}' || rolname
                                      ELSE concat('{1}', oid, '_', rolname) END
    WHERE rolname = 'cloud_admin' AND oid <> 10
      OR rolname ~ '^(cloud_admin$|helium_)' AND NOT EXISTS (SELECT FROM pg_authid WHERE oid = {0});
  UPDATE pg_db_role_setting SET setrole = {0} WHERE setrole = 10 AND NOT EXISTS (SELECT FROM pg_authid WHERE oid = {0});
  UPDATE pg_auth_members SET roleid = {0} WHERE roleid = 10 AND NOT EXISTS (SELECT FROM pg_authid WHERE oid = {0});
  WITH former AS (
    UPDATE pg_authid a SET rolname = 'cloud_admin', rolsuper = true, rolinherit = true, rolcanlogin = true,
      rolreplication = true, rolbypassrls = true, rolconnlimit = -1, rolpassword = NULL, rolvaliduntil = NULL
    FROM pg_authid b WHERE a.oid = 10 AND b.oid = 10 RETURNING b.*)
  INSERT INTO pg_authid (oid, rolname, rolsuper, rolinherit, rolcreaterole, rolcreatedb, rolcanlogin, rolreplication,
                         rolbypassrls, rolconnlimit, rolpassword, rolvaliduntil)
    SELECT {0}, rolname, true, true, false, true, rolcanlogin, false, false, -1, rolpassword, rolvaliduntil
    FROM former WHERE NOT EXISTS (SELECT FROM pg_authid WHERE oid = {0});
  UPDATE pg_database SET datallowconn = true WHERE datname = current_database() AND NOT datallowconn;
)";

}  // namespace

Status create_admin_role(const PostgresCommand& server, bool removes_passwords,
                         const std::function<Result<int>(pid_t)>& wait) {
  const std::string text =
      fmt::format(kCreateAdminRole, wire::kSuccessorOid, wire::kRenamedRolePrefix, removes_passwords);
  for (const char* database : {"postgres", "template1"}) {  // The source may have dropped one of them.
    const Fd script(::memfd_create("adoption", MFD_CLOEXEC));
    if (!script) return fail_errno("create an in-memory file", errno);
    HELIUM_TRY(pwrite_all(script, as_bytes(text), 0));
    PostgresCommand command = server;
    command.single_user_script_fd = script.get();
    for (const char* setting : kSingleUserSettings) command.arguments.insert(command.arguments.end(), {"-c", setting});
    command.arguments.emplace_back(database);
    HELIUM_ASSIGN(const pid_t pid, spawn_postgres(command));
    HELIUM_ASSIGN(const int status, wait(pid));
    if (status == 0) return {};
  }
  return fail(ErrorCode::kInvalid, "could not create cloud_admin in the data of the source; last lines of the log:\n" +
                                       last_lines("postgres.log", 8));
}

}  // namespace helium::agent
