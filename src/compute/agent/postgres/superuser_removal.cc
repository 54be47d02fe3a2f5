#include "compute/agent/postgres/superuser_removal.h"

#include <fmt/format.h>

#include "common/pg/server_roles.h"
#include "compute/agent/postgres/drop_in_use.h"
#include "compute/agent/postgres/owner_role.h"
#include "compute/agent/server/catalog.h"
#include "common/wire/source/adopted_roles.h"

namespace helium::agent {
namespace {

// An extension expects that a superuser owns its objects. The owner of cron.job could schedule a job for cloud_admin,
// and the owner of a function in C may call it although its script has revoked that right. A table takes its sequences
// with it. The owner of the schema cron could rename it, and put another table in the place of cron.job.
//
// The owner of a trusted extension can add its own function or view to it, which must not get a superuser's rights. So
// an ordinary role loses only the tables of pg_cron, and the functions that only a superuser can write.
constexpr const char* kTakeOverExtensionObjects = R"(
  SELECT format('ALTER %s %s OWNER TO cloud_admin', CASE WHEN p.oid IS NULL THEN 'TABLE' ELSE 'ROUTINE' END,
                (pg_identify_object(classid, objid, 0)).identity)
  FROM pg_depend d LEFT JOIN pg_proc p ON (classid, objid) = (p.tableoid, p.oid)
                   LEFT JOIN pg_class c ON (classid, objid) = (c.tableoid, c.oid) AND relkind IN ('r', 'p', 'v', 'm')
  WHERE deptype = 'e' AND coalesce(proowner, relowner) NOT IN ({0}) AND (
    coalesce(proowner, relowner) IN (SELECT oid FROM pg_authid WHERE rolsuper) OR
    prokind <> 'a' AND NOT prosecdef AND prolang IN (SELECT oid FROM pg_language WHERE NOT lanpltrusted) OR
    relkind = 'r' AND refobjid IN (SELECT oid FROM pg_extension WHERE extname = 'pg_cron'))
  UNION ALL SELECT format('ALTER SCHEMA %I OWNER TO cloud_admin', nspname) FROM pg_namespace n
  WHERE nspowner NOT IN ({0}) AND (
    EXISTS (SELECT FROM pg_depend WHERE (classid, objid, deptype) = (n.tableoid, n.oid, 'e')) OR
    nspname = 'cron' AND EXISTS (SELECT FROM pg_extension WHERE extname = 'pg_cron')))";

constexpr const char* kRevokeServerRoles = R"(
  SELECT format('REVOKE %s FROM %s', roleid::regrole, member::regrole)
         || CASE WHEN {1} THEN format(' GRANTED BY %s CASCADE', grantor::regrole) ELSE '' END
  FROM pg_auth_members WHERE roleid IN ({0}))";

// Up to PostgreSQL 15, a role with CREATEROLE can gain the rights of the operating system user. BYPASSRLS together with
// pg_write_all_data could add a superuser's job to pg_cron.
constexpr const char* kDemoteRoles = R"(
  UPDATE pg_authid SET rolsuper = false, rolbypassrls = rolbypassrls AND {2}, rolcreaterole = rolcreaterole AND {1}
  WHERE (rolsuper OR rolbypassrls OR rolcreaterole) AND oid NOT IN ({0}))";

// Returns a row for the data of a source, if pg_cron runs no jobs of superusers there. {} is wire::kSuccessorOid.
constexpr const char* kMayBypassRls =
    "SELECT FROM pg_authid WHERE oid = {} AND current_setting('cron.enable_superuser_jobs', true) = 'off'";

Status run_generated_statements(PgConnection& connection, const std::string& query) {
  HELIUM_ASSIGN(const PgConnection::Rows statements, run_api_statement(connection, query));
  for (const std::vector<std::string>& row : statements) HELIUM_TRY(run_api_statement(connection, row[0]));
  return {};
}

}  // namespace

Status remove_superusers(const EndpointSpec& spec, PgConnection& main) {
  HELIUM_ASSIGN(const auto found, run_api_statement(main, fmt::format("SELECT WHERE {}", kOwnersAreSuperusers)));
  if (!found.empty()) {
    HELIUM_TRY(for_each_database(spec.pg_address, main, take_over_extension_objects));
    HELIUM_ASSIGN(const auto may_bypass, run_api_statement(main, fmt::format(kMayBypassRls, wire::kSuccessorOid)));
    HELIUM_TRY(demote_roles(spec, main, may_bypass.empty() ? BypassRls::kIsRemoved : BypassRls::kStays));
  }
  return forbid_superuser_owners(main, spec);
}

Status take_over_extension_objects(PgConnection& connection) {
  return without_event_triggers(connection, [&] {
    return run_generated_statements(connection, fmt::format(kTakeOverExtensionObjects, pg::kServerRoles));
  });
}

Status demote_roles(const EndpointSpec& spec, PgConnection& main, BypassRls bypass_rls) {
  const bool is_from_16 = spec.pg_version >= 16;
  HELIUM_TRY(run_generated_statements(main, fmt::format(kRevokeServerRoles, pg::kServerRoles, is_from_16)));
  HELIUM_TRY(run_api_statement(
      main, fmt::format(kDemoteRoles, pg::kServerRoles, is_from_16, bypass_rls == BypassRls::kStays)));
  return {};
}

}  // namespace helium::agent
