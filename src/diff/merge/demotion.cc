#include "diff/merge/demotion.h"

#include <fmt/format.h>

#include "common/pg/server_roles.h"

namespace helium::diff::merge {
namespace {

// Up to PostgreSQL 15, a role with CREATEROLE can gain the rights of the operating system user.
constexpr const char* kDemotedRoles = R"(
  SELECT oid, rolsuper, rolbypassrls, rolcreaterole AND current_setting('server_version_num')::int < 160000 AS creates
  FROM pg_authid
  WHERE (rolsuper OR rolcreaterole AND current_setting('server_version_num')::int < 160000) AND oid NOT IN ({}))";

// The last column lists the roles whose rights the session keeps. Memberships cannot form a cycle, so it leaves out the
// members of the session's role.
constexpr const char* kPlanDemotion = R"(
  WITH RECURSIVE excluded (oid) AS (
    {1} OR rolname = session_user UNION SELECT member FROM pg_auth_members JOIN excluded e ON e.oid = roleid)
  SELECT string_agg(oid::text, ',') FILTER (WHERE rolsuper), string_agg(oid::text, ',') FILTER (WHERE NOT rolbypassrls),
         string_agg(oid::text, ',') FILTER (WHERE creates), pg_current_xact_id(),
         (SELECT string_agg(quote_ident(rolname), ', ') FROM pg_authid
          WHERE oid >= 16384 AND oid NOT IN (TABLE excluded) AND NOT starts_with(rolname, 'helium_'))
  FROM ({0}) demoted)";

// The arguments are the first four columns of kPlanDemotion.
constexpr const char* kDemote = R"(/* helium: before commit:
  SET LOCAL search_path = pg_catalog, pg_temp; DROP ROLE helium_merge_{3};
  UPDATE pg_authid SET rolsuper = oid = ANY ('{{{0}}}'), rolcreaterole = rolcreaterole OR oid = ANY ('{{{2}}}'),
                       rolbypassrls = rolbypassrls AND oid <> ALL ('{{{1}}}')
  WHERE oid = ANY ('{{{0}}}') OR oid = ANY ('{{{2}}}') */
  UPDATE pg_authid SET rolsuper = false, rolcreaterole = rolcreaterole AND oid <> ALL ('{{{2}}}'),
                       rolbypassrls = rolbypassrls OR rolsuper
  WHERE oid = ANY ('{{{0}}}') OR oid = ANY ('{{{2}}}'))";

Status demote_superusers(Session& session, Deadline deadline) {
  const std::string demoted = fmt::format(kDemotedRoles, pg::kServerRoles);
  HELIUM_TRY(session.execute("SET LOCAL ROLE NONE"));
  HELIUM_TRY(take_locks(session, {{"the roles for a merge", demoted + " FOR UPDATE"}}, deadline));
  HELIUM_ASSIGN(const Row plan, session.query_one(fmt::format(kPlanDemotion, demoted, pg::kServerRoles)));
  HELIUM_TRY(session.execute(fmt::format("CREATE ROLE helium_merge_{}{}{} ROLE SESSION_USER", plan.number(3),
                                         plan.is_null(4) ? "" : " IN ROLE ", plan.text(4))));
  HELIUM_TRY(session.execute(fmt::format(kDemote, plan.text(0), plan.text(1), plan.text(2), plan.number(3))));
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
