#include "follower/logical/target.h"

#include <fmt/format.h>
#include "follower/logical/followed_schema.h"
#include "common/wire/source/adopted_roles.h"

namespace helium::follower::logical {
namespace {

// The names of the columns for ICU differ between versions. {} is the database's name.
constexpr const char* kReadLocale = R"(
  SELECT pg_encoding_to_char(encoding), datcollate, datctype,
         CASE j->>'datlocprovider' WHEN 'i' THEN 'icu' WHEN 'b' THEN 'builtin' WHEN 'c' THEN 'libc' END,
         CASE j->>'datlocprovider' WHEN 'i' THEN coalesce(j->>'datlocale', j->>'daticulocale') END,
         CASE j->>'datlocprovider' WHEN 'b' THEN j->>'datlocale' END, j->>'daticurules', datname
  FROM pg_database d, to_jsonb(d) j WHERE datname = {})";
constexpr const char* kLocaleOptions[] = {"ENCODING",   "LC_COLLATE",     "LC_CTYPE", "LOCALE_PROVIDER",
                                          "ICU_LOCALE", "BUILTIN_LOCALE", "ICU_RULES"};

constexpr const char* kReadRoles = R"(
  SELECT rolname, rolcanlogin, rolinherit, rolbypassrls, rolcreatedb, rolsuper OR rolcreaterole OR rolreplication FROM pg_roles)";
// The options are NULL before PostgreSQL 16.
constexpr const char* kReadMemberships = R"(
  SELECT pg_get_userbyid(roleid), pg_get_userbyid(member),
         ' WITH INHERIT ' || bool_or((j->>'inherit_option')::bool) || ', SET ' || bool_or((j->>'set_option')::bool)
  FROM pg_auth_members m, to_jsonb(m) j WHERE NOT j @> '{"inherit_option": false, "set_option": false}' GROUP BY roleid, member)";

// The first owner of the database gets the OID of the successor, so that an adoption creates no other one. REPLICATION
// marks it as a role whose attributes must be set.
constexpr const char* kCreateSuccessor = R"(
  INSERT INTO pg_authid (oid, rolname, rolsuper, rolinherit, rolcreaterole, rolcreatedb, rolcanlogin, rolreplication, rolbypassrls, rolconnlimit)
  SELECT $1::oid, $2::name, false, true, false, false, false, true, false, -1 WHERE NOT EXISTS (SELECT FROM pg_authid WHERE oid = $1::oid))";

// Returns the attributes of each role, as ALTER ROLE takes them.
Result<Parameters> read_roles(Session& session, std::string_view mark_of_privileged) {
  HELIUM_ASSIGN(const std::vector<Row> rows, session.query(kReadRoles));
  Parameters roles;
  for (const Row& row : rows) {
    if (is_reserved_role(row.text(0))) continue;
    std::string& attributes = roles[quote_identifier(row.text(0))];
    for (size_t i = 1; const char* name : {"LOGIN", "INHERIT", "BYPASSRLS", "CREATEDB"})
      (attributes += row.boolean(i++) ? " " : " NO") += name;
    if (row.boolean(5)) attributes += mark_of_privileged;
  }
  return roles;
}

// Returns the GRANT and the REVOKE of each membership.
Result<Parameters> read_memberships(Session& session) {
  HELIUM_ASSIGN(const std::vector<Row> rows, session.query(kReadMemberships));
  Parameters statements;
  for (const Row& row : rows) {
    const std::string& group = row.text(0);
    const bool is_harmless = group == "pg_read_all_data" || group == "pg_write_all_data" || group == "pg_monitor";
    if ((is_reserved_role(group) && !is_harmless) || is_reserved_role(row.text(1))) continue;
    const std::string role = quote_identifier(group), member = quote_identifier(row.text(1));
    statements["GRANT " + role + " TO " + member + row.text(2) + ";"] = "REVOKE " + role + " FROM " + member + ";";
  }
  return statements;
}

// The role helium_applier is created last, and shows that this is complete.
Status create_target(Session& session, Parameters admin, const Row& locale) {
  const std::string& database = locale.text(std::size(kLocaleOptions));
  HELIUM_ASSIGN(const std::vector<Row> existing, session.query(fmt::format(kReadLocale, quote_literal(database))));
  if (existing.empty() || existing[0].values != locale.values) {
    std::string create = "CREATE DATABASE " + quote_identifier(database) + " TEMPLATE template0";
    for (size_t i = 0; i < std::size(kLocaleOptions); ++i)
      if (!locale.is_null(i)) create += fmt::format(" {} {}", kLocaleOptions[i], quote_literal(locale.text(i)));
    HELIUM_TRY(session.execute("DROP DATABASE IF EXISTS " + quote_identifier(database) + " WITH (FORCE)"));
    HELIUM_TRY(session.execute(create));
  }
  admin["dbname"] = database;
  HELIUM_ASSIGN(const SessionPointer inside, open_session(admin));
  HELIUM_TRY(inside->execute(fmt::format(R"(
    CREATE ROLE helium_source_roles;
    CREATE ROLE helium_applier BYPASSRLS IN ROLE helium_source_roles, pg_read_all_data, pg_write_all_data;
    ALTER ROLE helium_applier SET session_replication_role = replica;
    ALTER ROLE helium_applier SET log_min_messages = log;  -- Its errors are handled, and their statements have rows.
    ALTER DATABASE {} OWNER TO helium_source_roles; ALTER SCHEMA public OWNER TO helium_applier;
    SET ROLE helium_applier; CREATE SCHEMA helium; GRANT USAGE ON SCHEMA helium TO PUBLIC;
    CREATE TABLE helium.source_state (position pg_lsn, schema_version text, tables text, catalog text, server_start text,
                                      verified_at bigint, omitted text, different text, repaired text, miscomputed text,
                                      complete_until bigint);
    INSERT INTO helium.source_state VALUES ('0/0'))",
                                         quote_identifier(database))));
  return {};
}

}  // namespace

Result<std::string> copy_roles(Session& source, const Parameters& admin) {
  HELIUM_ASSIGN(const SessionPointer session, open_session(admin));
  HELIUM_ASSIGN(
      const Row database,
      source.query_one("SELECT datname, pg_get_userbyid(datdba) FROM pg_database WHERE datname = current_database()"));
  const std::string owner = (is_reserved_role(database.text(1)) ? wire::kRenamedRolePrefix : "") + database.text(1);
  HELIUM_ASSIGN(Parameters roles, read_roles(source, ""));
  roles.emplace(quote_identifier(owner), " LOGIN INHERIT NOBYPASSRLS NOCREATEDB");
  HELIUM_TRY(session->query(kCreateSuccessor, {std::to_string(wire::kSuccessorOid), owner}));
  HELIUM_ASSIGN(Parameters old_roles, read_roles(*session, "!"));
  std::string script;
  for (const auto& [name, attributes] : roles) {
    if (!old_roles.contains(name)) script += "CREATE ROLE " + name + ";";
    if (old_roles[name] != attributes)
      script += fmt::format(
          "ALTER ROLE {0} NOSUPERUSER NOCREATEROLE NOREPLICATION {1}; GRANT helium_source_roles TO {0}; GRANT {0} TO helium_applier;",
          name, attributes);
  }
  // A role that the source has dropped may still own objects here, until the next commit.
  for (const auto& [name, attributes] : old_roles)
    if (!roles.contains(name) && attributes.starts_with(" LOGIN")) script += "ALTER ROLE " + name + " NOLOGIN;";
  HELIUM_ASSIGN(const Parameters memberships, read_memberships(source));
  HELIUM_ASSIGN(const Parameters old_memberships, read_memberships(*session));
  for (const auto& [grant, revoke] : old_memberships)
    if (!memberships.contains(grant)) script += revoke;
  for (const auto& [grant, revoke] : memberships)
    if (!old_memberships.contains(grant)) script += grant;

  HELIUM_TRY(session->execute(script));
  // The condition stops a source from taking over a database that the superuser connects to.
  HELIUM_TRY(run_generated(
      *session,
      "SELECT format('ALTER DATABASE %I OWNER TO %I', datname, $2::text) FROM pg_database WHERE datname = $1 AND pg_has_role('helium_applier', datdba, 'MEMBER')",
      {database.text(0), owner}));
  HELIUM_ASSIGN(const Row quoted, session->query_one("SELECT quote_ident($1)", {owner}));
  return quoted.text(0);
}

Result<SessionPointer> open_target(Session& source, const Parameters& admin) {
  HELIUM_ASSIGN(const Row locale, source.query_one(fmt::format(kReadLocale, "current_database()")));
  const std::string& database = locale.text(std::size(kLocaleOptions));
  if (database == "template0" || database == "template1")
    return fail(ErrorCode::kInvalid, "a template database cannot be followed");
  HELIUM_ASSIGN(const SessionPointer session, open_session(admin));
  HELIUM_ASSIGN(const Row role, session->query_one("SELECT to_regrole('helium_applier'), gen_random_uuid()"));
  if (role.is_null(0)) HELIUM_TRY(create_target(*session, admin, locale));
  HELIUM_TRY(session->execute(
      "SELECT pg_terminate_backend(pid, 10000) FROM pg_stat_activity WHERE usename = 'helium_applier'"));
  HELIUM_TRY(session->execute("ALTER ROLE helium_applier LOGIN PASSWORD " + quote_literal(role.text(1))));
  Parameters applier{{"user", "helium_applier"}, {"password", role.text(1)}, {"dbname", database}};
  applier.insert(admin.begin(), admin.end());
  Result<SessionPointer> target = open_session(applier);
  HELIUM_TRY(session->execute("ALTER ROLE helium_applier NOLOGIN PASSWORD NULL"));
  if (target)
    HELIUM_TRY((*target)->execute(
        "SET synchronous_commit = local; SET check_function_bodies = off; SET random_page_cost = 1.1"));
  return target;
}

Result<wire::SourceCatalog> read_roles_and_database(Session& target) {
  wire::SourceCatalog catalog;
  HELIUM_ASSIGN(const std::vector<Row> roles,
                target.query("SELECT rolname, oid, rolcanlogin FROM pg_roles ORDER BY oid LIMIT 2000"));
  for (const Row& row : roles)
    if (!is_reserved_role(row.text(0))) catalog.roles.push_back({row.text(0), row.oid(1), row.boolean(2)});
  HELIUM_ASSIGN(
      const Row database,
      target.query_one(
          "SELECT datname, oid, pg_get_userbyid(datdba) FROM pg_database WHERE datname = current_database()"));
  catalog.databases.push_back({database.text(0), database.oid(1), database.text(2)});
  return catalog;
}

Result<TargetState> read_state(Session& target) {
  HELIUM_ASSIGN(const Row row, target.query_one("TABLE helium.source_state"));
  HELIUM_ASSIGN(const Lsn position, parse_lsn(row.text(0)));
  return TargetState{position,    row.text(1), row.text(2), row.text(3), row.text(4),   row.number(5),
                     row.text(6), row.text(7), row.text(8), row.text(9), row.number(10)};
}

Status write_source_times(Session& target, const wire::SourceTimes& times) {
  HELIUM_TRY(target.query(
      "SELECT pg_logical_emit_message(true, $1, xid8send(pg_current_xact_id()) || int8send($2) || int8send($3))",
      {std::string(wire::kSourceTimesPrefix), std::to_string(times.first), std::to_string(times.last)}));
  return {};
}

Status commit_position(Session& target, TargetState& state, Lsn position, int64_t complete_until) {
  complete_until = std::max(complete_until, state.complete_until);
  HELIUM_ASSIGN(const uint64_t count,
                target.execute(fmt::format(
                    "UPDATE helium.source_state SET position = '{}', complete_until = {} WHERE position = '{}'",
                    to_string(position), complete_until, to_string(state.position))));
  if (count != 1) return fail(ErrorCode::kFenced, "another follower has written to the branch");
  HELIUM_TRY(target.execute("COMMIT"));
  state.position = position;
  state.complete_until = complete_until;
  return {};
}

Status commit_state(Session& target, TargetState& state, TargetState next, int64_t complete_until) {
  HELIUM_TRY(target.query(
      R"(
    UPDATE helium.source_state SET schema_version = $1, server_start = $4, verified_at = $5, omitted = $6, different = $7, repaired = $8,
      miscomputed = $9,
      tables = CASE tables WHEN $2 THEN tables ELSE $2 END, catalog = CASE catalog WHEN $3 THEN catalog ELSE $3 END)",
      {next.schema_version, next.tables, next.catalog, next.server_start, std::to_string(next.verified_at),
       next.omitted, next.different, next.repaired, next.miscomputed}));
  HELIUM_TRY(commit_position(target, state, next.position, complete_until));
  next.complete_until = state.complete_until;
  state = std::move(next);
  return {};
}

}  // namespace helium::follower::logical
