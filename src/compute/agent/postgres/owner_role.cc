#include "compute/agent/postgres/owner_role.h"

#include <fmt/format.h>

#include "common/base/log.h"
#include "common/pg/server_roles.h"
#include "compute/agent/postgres/drop_in_use.h"

namespace helium::agent {
namespace {

// The transaction-level lock that serializes apply_owner_rights(). Unlike an advisory lock, no tenant can take it.
constexpr const char* kLockOwnerRights = "SELECT FROM pg_authid WHERE rolname = 'cloud_admin' FOR UPDATE";

constexpr const char* kReadAppliedRights = R"(
  SELECT (SELECT split_part(setting, '=', 2) FROM pg_db_role_setting, unnest(setconfig) setting
          WHERE setrole = 'cloud_admin'::regrole AND starts_with(setting, 'helium.owner_rights=')),
         to_regrole('helium_owner')::oid)";

// The record of forbid_superuser_owners().
constexpr const char* kFindSuperuserBan = R"(
  SELECT FROM pg_db_role_setting WHERE setrole = 'cloud_admin'::regrole AND 'helium.forbids_superusers=on' = ANY (setconfig))";

// Each of the following queries returns statements to run.

constexpr const char* kGrantPredefinedRoles = R"(
  SELECT format('GRANT %I TO helium_owner', rolname) FROM pg_authid
  WHERE rolname IN ('pg_monitor', 'pg_signal_backend', 'pg_read_all_data', 'pg_write_all_data',
                    'pg_create_subscription', 'pg_maintain'))";

// Finds the role that the API created with the project, which owns the oldest database. The project's other roles were
// created with the promise that they can read nothing, so they do not become members.
constexpr const char* kAdoptFirstOwner = R"(
  SELECT format('GRANT helium_owner TO %I WITH ADMIN OPTION', rolname) FROM pg_authid
  WHERE rolcreatedb AND NOT rolsuper AND oid = (
    SELECT datdba FROM pg_database WHERE datname NOT IN ('postgres', 'template0', 'template1') ORDER BY oid LIMIT 1))";

constexpr const char* kCreateReaderRole = R"(
  SELECT 'CREATE ROLE {0} LOGIN BYPASSRLS IN ROLE pg_read_all_data' WHERE to_regrole('{0}') IS NULL)";

// A member can grant helium_owner to any role, even to a predefined one, which ALTER ROLE would refuse.
constexpr const char* kMembers = R"(
  WITH members AS (SELECT oid, rolname FROM pg_authid WHERE rolname !~ '^(pg_|cloud_admin$)'
                   AND oid IN (SELECT member FROM pg_auth_members WHERE roleid = 'helium_owner'::regrole)))";

// Lets the oldest member administer the others, as if it had created them with SQL. Memberships cannot form a cycle, so
// this is not possible in both directions. {0} is kMembers, and {1} is a condition on a member `m`.
//
// A tenant must not gain an operator's role by granting helium_owner to it. So `m` must have its membership from a
// superuser, which PostgreSQL records as grantor 10. pg_upgrade from version 15 records that grantor for all
// memberships, so `m` must also have no access to the server.
constexpr const char* kGrantToOldestMember = R"(
  {0} SELECT format('GRANT %I TO %I WITH ADMIN TRUE, INHERIT FALSE, SET FALSE', m.rolname, oldest.rolname)
  FROM members m, (SELECT * FROM members ORDER BY oid LIMIT 1) oldest
  WHERE {1} AND NOT pg_has_role(m.oid, oldest.oid, 'MEMBER') AND NOT pg_has_role(oldest.oid, m.oid, 'MEMBER')
    AND m.oid IN (SELECT member FROM pg_auth_members WHERE roleid = 'helium_owner'::regrole AND grantor = 10)
    AND NOT EXISTS (SELECT FROM pg_authid p WHERE pg_has_role(m.oid, p.oid, 'MEMBER')
                    AND (p.rolsuper OR p.rolname ~ '^pg_(read|write|execute)_server_')))";

// Lists all valid databases, unless the grants were made with version {}. The templates pass them on to new databases.
constexpr const char* kListDatabasesWithoutOriginRights = R"(
  SELECT oid FROM pg_database WHERE datconnlimit <> -2 AND NOT EXISTS (
    SELECT FROM pg_db_role_setting WHERE setrole = 'cloud_admin'::regrole AND 'helium.origin_rights=v{}' = ANY (setconfig)))";

// The functions for replication origins, as a condition on the row `p` of pg_proc. 11 is the schema pg_catalog.
constexpr const char* kIsOriginFunction =
    "pronamespace = 11 AND (proname ~ '^pg_replication_origin_' OR proname = 'pg_show_replication_origin_status')";

// Records the grants as initial privileges, so that pg_dump does not list them. {} is kIsOriginFunction.
constexpr const char* kRecordOriginGrants = R"(
  UPDATE pg_init_privs SET initprivs = initprivs || item
  FROM pg_proc p, makeaclitem('helium_owner'::regrole, 10, 'EXECUTE', false) item
  WHERE {} AND classoid = p.tableoid AND objoid = p.oid AND NOT initprivs @> item)";

Status run_returned_statements(PgConnection& connection, const std::string& query) {
  HELIUM_ASSIGN(const PgConnection::Rows statements, connection.query(query));
  for (const std::vector<std::string>& row : statements) HELIUM_TRY(connection.query(row[0]));
  return {};
}

// Returns the rights in `spec` that the branch may have.
Result<OwnerRights> allowed_rights(PgConnection& connection, const EndpointSpec& spec) {
  OwnerRights rights = spec.owner_rights;
  if (!rights.superuser) return rights;
  HELIUM_ASSIGN(const PgConnection::Rows bans, connection.query(kFindSuperuserBan));
  rights.superuser = bans.empty();
  return rights;
}

// The value of helium.owner_rights. It includes the version, because later versions allow more. Increase the number
// after the version when the rights change, so that existing projects get them.
std::string describe_rights(int pg_version, const OwnerRights& rights) {
  return fmt::format("v{}-2{}{}", pg_version, rights.replication ? ",replication" : "",
                     rights.superuser ? ",superuser" : "");
}

// Attributes are not inherited, so each member that satisfies `condition` gets its own. An attribute is removed only if
// `applied`, the previous value of helium.owner_rights, shows that it came from here.
Status set_member_attributes(PgConnection& connection, const EndpointSpec& spec, const std::string& condition,
                             const std::string& applied) {
  HELIUM_ASSIGN(const OwnerRights rights, allowed_rights(connection, spec));
  std::string attributes;
  const auto add = [&](bool is_wanted, const std::string& attribute) {
    if (is_wanted || applied.contains(attribute)) attributes += (is_wanted ? " " : " no") + attribute;
  };
  add(rights.superuser, "superuser");
  add(rights.replication, "replication");
  // Up to PostgreSQL 15, a role with CREATEROLE can gain the rights of the operating system user.
  add(spec.pg_version >= 16, "createrole");
  HELIUM_TRY(run_returned_statements(
      connection, fmt::format("{} SELECT format('ALTER ROLE %I{}', rolname) FROM members m WHERE {}", kMembers,
                              attributes, condition)));
  if (spec.pg_version < 16) return {};
  return run_returned_statements(connection, fmt::format(kGrantToOldestMember, kMembers, condition));
}

// `oid` is that of a database.
Status grant_origin_functions(const HostPort& postgres, PgConnection& main, const std::string& oid) {
  HELIUM_ASSIGN(PgConnection connection, connect_to_database(postgres, main, fmt::format("'{}'::oid", oid)));
  return without_event_triggers(connection, [&]() -> Status {
    HELIUM_TRY(run_returned_statements(connection,
                                       fmt::format("SELECT format('GRANT EXECUTE ON FUNCTION %s TO helium_owner', "
                                                   "string_agg(oid::regprocedure::text, ', ')) FROM pg_proc p WHERE {}",
                                                   kIsOriginFunction)));
    HELIUM_TRY(connection.query(fmt::format(kRecordOriginGrants, kIsOriginFunction)));
    return {};
  });
}

}  // namespace

Status apply_owner_rights(PgConnection& connection, const EndpointSpec& spec) {
  HELIUM_ASSIGN(const OwnerRights rights, allowed_rights(connection, spec));
  const std::string wanted = describe_rights(spec.pg_version, rights);
  HELIUM_ASSIGN(PgConnection::Rows found, connection.query(kReadAppliedRights));
  if (found.at(0).at(0) == wanted && !found[0].at(1).empty()) return {};
  HELIUM_ASSIGN(found, connection.query(fmt::format("BEGIN; {}; {}", kLockOwnerRights, kReadAppliedRights)));
  const std::string applied = found.at(0).at(0), group = found[0].at(1);
  // Without the record, an existing role of this name is a tenant's, and its members must not gain anything.
  if (applied.empty() && !group.empty())
    HELIUM_TRY(connection.query("ALTER ROLE helium_owner RENAME TO renamed_helium_owner_" + group));
  if (applied.empty() || group.empty()) {
    HELIUM_TRY(connection.query("CREATE ROLE helium_owner"));
    if (spec.owner_rights.adopts_first_owner) HELIUM_TRY(run_returned_statements(connection, kAdoptFirstOwner));
  }
  HELIUM_TRY(run_returned_statements(connection, kGrantPredefinedRoles));
  if (rights.superuser)
    HELIUM_TRY(run_returned_statements(connection, fmt::format(kCreateReaderRole, pg::kReaderRole)));
  if (spec.pg_version >= 15)
    HELIUM_TRY(connection.query("GRANT SET ON PARAMETER session_replication_role TO helium_owner"));
  HELIUM_TRY(set_member_attributes(connection, spec, "true", applied));
  HELIUM_TRY(connection.query(fmt::format("ALTER ROLE cloud_admin SET helium.owner_rights = '{}'; COMMIT", wanted)));
  return {};
}

Status forbid_superuser_owners(PgConnection& connection, const EndpointSpec& spec) {
  HELIUM_TRY(connection.query("ALTER ROLE cloud_admin SET helium.forbids_superusers = on"));
  return apply_owner_rights(connection, spec);
}

Status apply_origin_rights(PgConnection& connection, const EndpointSpec& spec) {
  if (!spec.owner_rights.replication) return {};
  HELIUM_ASSIGN(const OwnerRights rights, allowed_rights(connection, spec));
  if (rights.superuser) return {};
  HELIUM_ASSIGN(const PgConnection::Rows databases,
                connection.query(fmt::format(kListDatabasesWithoutOriginRights, spec.pg_version)));
  bool is_complete = true;
  for (const std::vector<std::string>& row : databases) {
    const Status granted = grant_origin_functions(spec.pg_address, connection, row[0]);
    is_complete = is_complete && granted;
    if (!granted) log::info("could not grant the functions for replication origins", {{"error", granted.error()}});
  }
  if (databases.empty() || !is_complete) return {};
  // An interrupted attempt may have left template0 open.
  HELIUM_TRY(connection.query(fmt::format("UPDATE pg_database SET datallowconn = false WHERE datname = 'template0';"
                                          "ALTER ROLE cloud_admin SET helium.origin_rights = 'v{}'",
                                          spec.pg_version)));
  return {};
}

Status apply_all_rights(PgConnection& connection, const EndpointSpec& spec) {
  if (!spec.owner_rights.applies_at_start) return {};
  HELIUM_TRY(apply_owner_rights(connection, spec));
  return apply_origin_rights(connection, spec);
}

Status add_owner(PgConnection& connection, const EndpointSpec& spec, const std::string& name) {
  HELIUM_TRY(run_returned_statements(
      connection, fmt::format("SELECT format('GRANT helium_owner TO %I WITH ADMIN OPTION', {})", name)));
  return set_member_attributes(connection, spec, "m.rolname = " + name, "");
}

}  // namespace helium::agent
