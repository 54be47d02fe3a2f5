#include "compute/transfer/copy/copy_roles.h"

#include <fmt/format.h>

#include "compute/transfer/source_config.h"

namespace helium::transfer {
namespace {

// The following queries run on the source. Most of them return statements for the target.

// The roles are created in their original order, because the agent treats the oldest owner specially.
// {0} is kLoaderRole, and {1} is kCreatorsRole.
constexpr const char* kCreateRoles = R"(
  SELECT format(statement, rolname) FROM pg_authid,
    unnest(ARRAY['CREATE ROLE %I', 'GRANT %I TO {0}', 'GRANT {1} TO %I']) WITH ORDINALITY s (statement, number)
  WHERE rolname !~ '^pg_' ORDER BY oid, number)";

// Memberships have the options INHERIT and SET since version 16.
constexpr const char* kGrantMemberships = R"(
  SELECT format('GRANT %I TO %I', r.rolname, m.rolname) || CASE
    WHEN bool_or(to_jsonb(a) ? 'set_option') THEN
      format(' WITH ADMIN %s, INHERIT %s, SET %s', bool_or(admin_option)::text,
             bool_or((to_jsonb(a) -> 'inherit_option')::bool)::text, bool_or((to_jsonb(a) -> 'set_option')::bool)::text)
    WHEN bool_or(admin_option) THEN ' WITH ADMIN OPTION' ELSE '' END
  FROM pg_auth_members a JOIN pg_authid r ON r.oid = roleid JOIN pg_authid m ON m.oid = member
  WHERE m.rolname !~ '^(pg_|cloud_admin$)' AND r.rolname !~ '^(pg_(read|write|execute)_server_|cloud_admin$)'
  GROUP BY r.rolname, m.rolname)";

// The owner's functions may name this setting, so the load needs the right before the agent would grant it.
constexpr const char* kGrantReplicationRoleSetting = R"(
  SELECT 'GRANT SET ON PARAMETER session_replication_role TO helium_owner' WHERE to_regrole('helium_owner') IS NOT NULL)";

// The agent gives the members of helium_owner the attributes that their project allows.
constexpr const char* kListDemotedRoles = R"(
  SELECT rolname FROM pg_authid r WHERE rolname !~ '^(pg_|cloud_admin$)' AND (
    oid IN (SELECT member FROM pg_auth_members WHERE pg_get_userbyid(roleid) ~ '^pg_(read|write|execute)_server_') OR
    ((rolsuper OR rolreplication OR (rolcreaterole AND current_setting('server_version_num')::int < 160000)) AND
     oid NOT IN (SELECT member FROM pg_auth_members WHERE roleid = to_regrole('helium_owner')))))";

constexpr const char* kCreateDatabase = R"(
  SELECT CASE datname WHEN 'postgres' THEN format('ALTER DATABASE postgres OWNER TO %I', pg_get_userbyid(datdba)) ELSE
    format('CREATE DATABASE %I TEMPLATE template0 OWNER %I ENCODING %L LC_COLLATE %L LC_CTYPE %L', datname,
           pg_get_userbyid(datdba), pg_encoding_to_char(encoding), datcollate, datctype) ||
    CASE j ->> 'datlocprovider'
      WHEN 'i' THEN format(' LOCALE_PROVIDER icu ICU_LOCALE %L', coalesce(j ->> 'datlocale', j ->> 'daticulocale')) ||
                    coalesce(' ICU_RULES ' || quote_literal(j ->> 'daticurules'), '')
      WHEN 'b' THEN format(' LOCALE_PROVIDER builtin BUILTIN_LOCALE %L', j ->> 'datlocale')
      WHEN 'c' THEN ' LOCALE_PROVIDER libc' ELSE '' END END
  FROM pg_database d, to_jsonb(d) j WHERE datname = $1)";

// Up to PostgreSQL 15, a role with CREATEROLE can gain the rights of the operating system user. {0} is "true" for later
// versions.
constexpr const char* kAlterRoles = R"(
  SELECT concat_ws(' ', 'ALTER ROLE', quote_ident(rolname), CASE WHEN rolcanlogin THEN 'LOGIN' END,
                   CASE WHEN NOT rolinherit THEN 'NOINHERIT' END, CASE WHEN rolcreatedb THEN 'CREATEDB' END,
                   CASE WHEN rolcreaterole AND {0} THEN 'CREATEROLE' END, CASE WHEN rolbypassrls THEN 'BYPASSRLS' END,
                   'CONNECTION LIMIT', rolconnlimit, 'VALID UNTIL ' || quote_literal(rolvaliduntil))
  FROM pg_authid WHERE rolname !~ '^(pg_|cloud_admin$)')";

constexpr const char* kAlterDatabases = R"(
  WITH copied AS (SELECT * FROM pg_database
                  WHERE datallowconn AND datconnlimit <> -2 AND datname NOT IN ('template0', 'template1'))
  SELECT statement FROM (
    SELECT 1, format('ALTER DATABASE %I CONNECTION LIMIT %s IS_TEMPLATE %s', datname, datconnlimit, datistemplate::text)
    FROM copied
    UNION ALL SELECT 2, format('GRANT %s ON DATABASE %I TO %s%s', privilege_type, datname,
                               CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END,
                               CASE WHEN is_grantable THEN ' WITH GRANT OPTION' END)
    FROM copied, aclexplode(coalesce(datacl, acldefault('d', datdba)))
    WHERE grantee <> 'cloud_admin'::regrole) s (number, statement)
  ORDER BY number)";

// Applications keep secrets in settings of their own, whose names contain a dot. Those are not copied. The others are
// inserted into the catalog, because ALTER ROLE would look up the objects that they name.
constexpr const char* kCopySettingsOfRoles = R"(
  SELECT format('INSERT INTO pg_db_role_setting SELECT d, r, %L::text[] FROM (%s) d (d), (%s) r (r)', array_agg(setting),
                CASE setdatabase WHEN 0 THEN 'SELECT 0::oid'
                                 ELSE format('SELECT oid FROM pg_database WHERE datname = %L', datname) END,
                CASE setrole WHEN 0 THEN 'SELECT 0::oid'
                             ELSE format('SELECT oid FROM pg_authid WHERE rolname = %L', pg_get_userbyid(setrole)) END)
  FROM pg_db_role_setting LEFT JOIN pg_database d ON d.oid = setdatabase, unnest(setconfig) setting
  WHERE setrole <> 'cloud_admin'::regrole AND setting !~ '^[^=]*\.' GROUP BY setdatabase, setrole, datname
  UNION ALL
  SELECT 'ALTER ROLE CURRENT_USER SET helium.owner_rights = copied' FROM pg_db_role_setting, unnest(setconfig) setting
  WHERE setrole = 'cloud_admin'::regrole AND setdatabase = 0 AND starts_with(setting, 'helium.owner_rights='))";

constexpr const char* kListOmittedSettings = R"(
  SELECT DISTINCT split_part(setting, '=', 1) FROM pg_db_role_setting, unnest(setconfig) setting
  WHERE setrole <> 'cloud_admin'::regrole AND setting ~ '^[^=]*\.')";

// The following queries run on the target. A database or a schema has no code, so the superuser can own it safely.

constexpr const char* kReturnDatabases = R"(
  SELECT format('ALTER DATABASE %I OWNER TO CURRENT_USER', datname) FROM pg_database
  WHERE datdba = 'cloud_admin'::regrole)";

// Afterwards, kAlterDatabases grants exactly the privileges that the source has.
constexpr const char* kRevokeDatabasePrivileges = R"(
  SELECT DISTINCT format('REVOKE ALL ON DATABASE %I FROM %s CASCADE', datname,
                         CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END)
  FROM pg_database, aclexplode(coalesce(datacl, acldefault('d', datdba)))
  WHERE datname NOT IN ('template0', 'template1') AND pg_get_userbyid(grantee) <> current_user)";

constexpr const char* kReturnPublicSchema = R"(
  SELECT 'ALTER SCHEMA public OWNER TO CURRENT_USER' FROM pg_namespace
  WHERE nspname = 'public' AND nspowner = 'cloud_admin'::regrole)";

constexpr const char* kChooseFormerAdminName = R"(
  SELECT name FROM generate_series(1, 1000) number, concat('helium_former_admin', '_' || nullif(number, 1)) name
  WHERE to_regrole(name) IS NULL ORDER BY number LIMIT 1)";

// Removes the ordinary role "cloud_admin", or renames it if it still owns objects or has privileges.
Status retire_ordinary_admin(CopySession& target, std::vector<std::string>& warnings) {
  HELIUM_TRY(target.run_all_from(target, kReturnDatabases));
  if (target.run("DROP ROLE cloud_admin")) return {};
  HELIUM_ASSIGN(const std::vector<std::string> name, target.list(kChooseFormerAdminName));
  if (name.empty()) return fail(kCopyRefused, "too many roles are named helium_former_admin_N", "Drop some of them.");
  warnings.push_back(fmt::format("The objects of cloud_admin belong to the ordinary role {} in the copy.", name[0]));
  return target.run("ALTER ROLE cloud_admin RENAME TO " + name[0]);
}

}  // namespace

Status create_roles_and_databases(CopySession& source, CopySession& target, int pg_version,
                                  const std::vector<std::string>& names, std::vector<std::string>& warnings) {
  HELIUM_ASSIGN(const std::vector<std::string> reserved,
                source.list("SELECT rolname FROM pg_authid WHERE starts_with(rolname, 'helium_copy_')"));
  if (!reserved.empty())
    return fail(kCopyRefused, fmt::format("the name of role '{}' is reserved", reserved[0]), "Rename the role.");
  HELIUM_TRY(target.run(fmt::format("CREATE ROLE {0} LOGIN BYPASSRLS; CREATE ROLE {1}; "
                                    "GRANT pg_read_all_data, pg_write_all_data{2} TO {0}",
                                    kLoaderRole, kCreatorsRole, pg_version >= 17 ? ", pg_maintain" : "")));
  HELIUM_TRY(target.run_all_from(source, fmt::format(fmt::runtime(kCreateRoles), kLoaderRole, kCreatorsRole)));
  HELIUM_TRY(target.run_all_from(source, kGrantMemberships));
  if (pg_version >= 15) HELIUM_TRY(target.run_all_from(source, kGrantReplicationRoleSetting));
  HELIUM_ASSIGN(const std::vector<std::string> demoted, source.list(kListDemotedRoles));
  if (!demoted.empty())
    warnings.push_back(
        fmt::format("These roles have lost their administrative rights in the copy: {}.", list_for_note(demoted, 20)));
  for (const std::string& name : names) {
    HELIUM_ASSIGN(const std::vector<CopySession::Row> statement, source.query(kCreateDatabase, {name}));
    if (const Status created = target.run(statement.at(0).at(0)); !created)
      return fail(kCopyRefused, fmt::format("could not create database '{}': {}", name, target.failure().message));
  }
  return {};
}

Status finish_database(CopySession& target) {
  HELIUM_TRY(target.run(
      fmt::format("REASSIGN OWNED BY {0}, {1} TO cloud_admin; DROP OWNED BY {0}, {1}", kLoaderRole, kCreatorsRole)));
  return target.run_all_from(target, kReturnPublicSchema);
}

Status finish_cluster(CopySession& source, CopySession& target, int pg_version, std::vector<std::string>& warnings) {
  // Passwords, settings and privileges on databases come only from the source, whatever has run during the load.
  HELIUM_TRY(target.run(fmt::format("DROP ROLE {}, {}; DELETE FROM pg_db_role_setting; "
                                    "UPDATE pg_authid SET rolpassword = NULL WHERE rolpassword IS NOT NULL",
                                    kLoaderRole, kCreatorsRole)));
  HELIUM_TRY(retire_ordinary_admin(target, warnings));
  HELIUM_TRY(target.run_all_from(source, fmt::format(fmt::runtime(kAlterRoles), pg_version >= 16)));
  HELIUM_TRY(target.run_all_from(target, kRevokeDatabasePrivileges));
  HELIUM_TRY(target.run_all_from(source, kAlterDatabases));
  HELIUM_TRY(target.run_all_from(source, kCopySettingsOfRoles));
  HELIUM_ASSIGN(const std::vector<std::string> omitted, source.list(kListOmittedSettings));
  if (!omitted.empty())
    warnings.push_back(fmt::format("These settings of roles and databases may hold secrets, and were not copied: {}.",
                                   list_for_note(omitted, 20)));
  // ALTER ROLE cannot rename the session's own role.
  return target.run("UPDATE pg_authid SET rolname = 'cloud_admin' WHERE rolname = current_user");
}

}  // namespace helium::transfer
