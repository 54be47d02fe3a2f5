#include "diff/merge/demotion.h"

#include <fmt/format.h>

#include "common/pg/server_roles.h"

namespace helium::diff::merge {
namespace {

// Up to PostgreSQL 15, a role with CREATEROLE can gain the rights of the operating system user.
constexpr const char* kDemotedRoles = R"(
  SELECT oid, rolsuper, rolcreaterole AND current_setting('server_version_num')::int < 160000 AS creates FROM pg_authid
  WHERE (rolsuper OR rolcreaterole AND current_setting('server_version_num')::int < 160000) AND oid NOT IN ({}))";

// The last column lists the roles whose rights the session keeps. Memberships cannot form a cycle, so it leaves out the
// members of the session's role.
constexpr const char* kPlanDemotion = R"(
  WITH RECURSIVE excluded (oid) AS (
    {1} OR rolname = session_user UNION SELECT member FROM pg_auth_members JOIN excluded e ON e.oid = roleid)
  SELECT string_agg(oid::text, ',') FILTER (WHERE rolsuper), string_agg(oid::text, ',') FILTER (WHERE creates),
         pg_current_xact_id(),
         (SELECT string_agg(quote_ident(rolname), ', ') FROM pg_authid
          WHERE oid >= 16384 AND oid NOT IN (TABLE excluded) AND NOT starts_with(rolname, 'helium_'))
  FROM ({0}) demoted)";

// A hash of the ways to become one of the superusers {0}. An ordinary role may change its own password and settings.
constexpr const char* kSuperuserAccess = R"(
  SELECT encode(sha256(textsend(string_agg(way, ' ' ORDER BY way COLLATE "C"))), 'hex') FROM (
    SELECT (oid, rolpassword, rolcanlogin)::text FROM pg_authid WHERE oid = ANY ('{{{0}}}')
    UNION ALL SELECT s::text FROM pg_db_role_setting s WHERE setrole = ANY ('{{{0}}}')
    UNION ALL SELECT m::text FROM pg_auth_members m
              WHERE roleid = ANY ('{{{0}}}') OR roleid = to_regrole('helium_owner')) ways (way))";

// Some functions in C are safe only while a superuser owns them. Their owner may call one whose EXECUTE is revoked,
// and may replace the validator that keeps file_fdw from running programs. This takes them away from the superusers {},
// and returns the SQL that gives them back.
constexpr const char* kTakeOverFunctions = R"(
  WITH before AS (
    SELECT p.oid, proowner, proacl, oid IN (SELECT fdwvalidator FROM pg_foreign_data_wrapper) AS is_validator
    FROM pg_proc p
    WHERE proowner = ANY ('{{{}}}') AND prolang IN (SELECT oid FROM pg_language WHERE lanname IN ('c', 'internal')))
  UPDATE pg_proc p SET proowner = 10, proacl = '{{}}' FROM before b
  WHERE p.oid = b.oid AND (is_validator OR provolatile = 'v' AND NOT has_function_privilege('public', p.oid, 'EXECUTE'))
  RETURNING format('UPDATE pg_proc SET proowner = %s, proacl = convert_from(decode(%L, ''hex''), ''UTF8'')::aclitem[] '
                   'WHERE oid = %s;', b.proowner, encode(convert_to(b.proacl::text, 'UTF8'), 'hex'), b.oid))";

// The comment contains no name that a user has chosen, so nothing can end it early.
constexpr const char* kDemote = R"(/* helium: before commit:
  DROP ROLE helium_merge_{transaction};
  DO $$ BEGIN
    IF ({access}) <> '{access_hash}' THEN
      RAISE insufficient_privilege USING MESSAGE = 'a merge cannot change the password, settings or members of a superuser';
    END IF;
  END $$;
  {functions}
  UPDATE pg_authid SET rolsuper = oid = ANY ('{{{superusers}}}'), rolcreaterole = rolcreaterole OR oid = ANY ('{{{creators}}}')
  WHERE oid = ANY ('{{{superusers}}}') OR oid = ANY ('{{{creators}}}') */
  UPDATE pg_authid SET rolsuper = false, rolcreaterole = rolcreaterole AND oid <> ALL ('{{{creators}}}')
  WHERE oid = ANY ('{{{superusers}}}') OR oid = ANY ('{{{creators}}}'))";

Status demote_superusers(Session& session, Deadline deadline) {
  const std::string demoted = fmt::format(kDemotedRoles, pg::kServerRoles);
  HELIUM_TRY(session.execute("SET LOCAL ROLE NONE"));
  HELIUM_TRY(take_locks(session, {{"the roles for a merge", demoted + " FOR UPDATE"}}, deadline));
  HELIUM_ASSIGN(const Row plan, session.query_one(fmt::format(kPlanDemotion, demoted, pg::kServerRoles)));
  const std::string &superusers = plan.text(0), access = fmt::format(kSuperuserAccess, superusers);
  HELIUM_ASSIGN(const Row access_hash, session.query_one(access));
  HELIUM_ASSIGN(const std::vector<Row> taken_over, session.query(fmt::format(kTakeOverFunctions, superusers)));
  std::string functions;
  for (const Row& row : taken_over) functions += row.text(0);
  HELIUM_TRY(session.execute(fmt::format("CREATE ROLE helium_merge_{}{}{} ROLE SESSION_USER", plan.number(2),
                                         plan.is_null(3) ? "" : " IN ROLE ", plan.text(3))));
  HELIUM_TRY(session.execute(fmt::format(fmt::runtime(kDemote), fmt::arg("superusers", superusers),
                                         fmt::arg("creators", plan.text(1)), fmt::arg("transaction", plan.text(2)),
                                         fmt::arg("access", access), fmt::arg("access_hash", access_hash.text(0)),
                                         fmt::arg("functions", functions))));
  HELIUM_ASSIGN(const Row confirmed, session.query_one("SHOW is_superuser"));
  if (confirmed.text(0) != "off") return fail(ErrorCode::kInvalid, "this server cannot merge as a superuser");
  HELIUM_TRY(session.execute("RESET ROLE"));
  return {};
}

}  // namespace

Status give_up_superuser(Session& session, Deadline deadline) {
  HELIUM_ASSIGN(const Row own,
                session.query_one("SELECT rolsuper, rolname FROM pg_roles WHERE rolname = session_user"));
  if (own.boolean(0)) HELIUM_TRY(demote_superusers(session, deadline));
  HELIUM_ASSIGN(const std::vector<Row> privileged,
                session.query(fmt::format("SELECT FROM pg_roles WHERE (rolsuper OR oid IN ({})) "
                                          "AND pg_has_role(session_user, oid, 'MEMBER')",
                                          pg::kServerRoles)));
  if (privileged.empty()) return {};
  return fail(ErrorCode::kInvalid,
              fmt::format("role '{}' could use a superuser's rights, or the server's files or programs", own.text(1)),
              "Choose another role, or revoke that membership.");
}

}  // namespace helium::diff::merge
