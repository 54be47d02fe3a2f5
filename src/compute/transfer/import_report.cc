#include "compute/transfer/import_report.h"

#include <fmt/format.h>

#include <algorithm>

#include "compute/agent/server/catalog.h"
#include "compute/transfer/single_user.h"
#include "compute/transfer/source_config.h"

namespace helium::transfer {
namespace {

constexpr size_t kDatabasesExamined = 100;  // Limited because each database needs a start of PostgreSQL.

// A query for findings about the whole cluster, as (kind, name) rows. The placeholder {0} is replaced with the SQL
// expression agent::kIsSuperuser, and {1} with the query that lists the roles and databases as JSON.
constexpr const char* kClusterFindings = R"(
  WITH logins AS (SELECT r.*, {0} AS is_super FROM pg_authid r WHERE rolcanlogin AND rolname <> 'cloud_admin')
  SELECT 'catalog', ({1})::text
  UNION ALL SELECT 'database', datname::text FROM pg_database WHERE datname <> 'template0' AND datconnlimit <> -2
  UNION ALL SELECT 'md5', rolname::text FROM logins WHERE NOT starts_with(rolpassword, 'SCRAM-SHA-256$')
  UNION ALL SELECT 'no_password', rolname::text FROM logins WHERE rolpassword IS NULL
  UNION ALL SELECT 'reserved', rolname::text FROM logins WHERE starts_with(rolname, 'helium_')
  UNION ALL SELECT 'superuser', rolname::text FROM logins WHERE is_super
  UNION ALL SELECT 'replication', rolname::text FROM logins WHERE rolreplication AND NOT is_super
  UNION ALL SELECT 'like_superuser', rolname::text FROM logins l WHERE NOT is_super AND EXISTS (
    SELECT FROM pg_authid p
    WHERE (p.rolname IN ('pg_execute_server_program', 'pg_read_server_files', 'pg_write_server_files')
           OR (p.rolcreaterole AND current_setting('server_version_num')::int < 160000))
          AND pg_has_role(l.oid, p.oid, 'MEMBER'))
  UNION SELECT 'preload', setting FROM pg_db_role_setting, unnest(setconfig) setting
        WHERE setting ~ '^[a-z]+_preload_libraries=.')";

constexpr const char* kDatabaseFindings = R"(
  SELECT kind, format('%s (database %s)', name, current_database()) FROM (
    SELECT 'extension', extname::text FROM pg_extension WHERE extname NOT IN (SELECT name FROM pg_available_extensions)
    UNION ALL SELECT 'foreign_server', srvname::text FROM pg_foreign_server
    UNION ALL (SELECT 'unlogged', oid::regclass::text FROM pg_class
               WHERE relpersistence = 'u' AND relkind = 'r' LIMIT 1000)
  ) found (kind, name))";

constexpr std::pair<const char*, const char*> kFindingNotes[] = {
    {"md5", "These roles have MD5 passwords and cannot log in until their passwords are set again"},
    {"no_password", "These roles have no password and cannot log in until they get one"},
    {"reserved", "These roles have names that Helium reserves, and the proxy refuses them"},
    {"superuser", "These roles are superusers or members of one, so they can access all projects of this "
                  "installation. The proxy refuses them unless proxy.allow_superusers is set, but the endpoint's own "
                  "port accepts them"},
    {"like_superuser", "These roles can use the server's files or programs, or can grant that right with CREATEROLE. "
                       "They are as dangerous as superusers, and the proxy accepts them"},
    {"replication", "These roles have REPLICATION, and can copy the whole branch through the proxy"},
    {"preload", "Roles or databases have these settings, and logins fail unless the libraries are installed here"},
    {"extension", "These extensions are not installed on this machine, and their objects will not work until you "
                  "install them"},
    {"foreign_server", "These foreign servers still point to the systems that the source used"},
    {"unlogged", "These unlogged tables have lost their rows"},
    {"unexamined", "These databases were not examined for extensions, foreign servers and unlogged tables"}};

}  // namespace

Result<ImportReport> report_on_copy(const PostgresLauncher& postgres) {
  Findings findings;
  const std::string catalog = agent::catalog_query("pg_current_wal_flush_lsn()");
  HELIUM_TRY(add_findings(postgres, "postgres", fmt::format(kClusterFindings, agent::kIsSuperuser, catalog), findings));
  const std::vector<std::string> databases = findings["database"];
  for (size_t i = 0; i < databases.size(); ++i) {
    if (i >= kDatabasesExamined || !add_findings(postgres, databases[i], kDatabaseFindings, findings))
      findings["unexamined"].push_back(databases[i]);
  }
  ImportReport report;
  if (!findings["catalog"].empty()) report.catalog_json = findings["catalog"].front();
  std::ranges::replace(report.catalog_json, '\n', ' ');
  for (const auto& [kind, note] : kFindingNotes) {
    if (!findings[kind].empty())
      report.notes.push_back(fmt::format("{}: {}", note, list_for_note(findings[kind], 1000)));
  }
  return report;
}

}  // namespace helium::transfer
