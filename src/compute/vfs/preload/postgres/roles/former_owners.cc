#include "compute/vfs/preload/postgres/roles/former_owners.h"

#include <string.h>

#include <string_view>

#include "compute/vfs/preload/postgres/superuser_sql.h"
#include "compute/vfs/preload/postgres/utility_hook.h"

namespace helium::vfs {
namespace {

constexpr const char* kListOwners =
    "SELECT array_agg(member) FROM pg_auth_members WHERE roleid = to_regrole('helium_owner')";

// Returns the statements for the former members. This is a format for psprintf(), whose argument is the earlier result
// of kListOwners. Only the attributes that helium.owner_rights has granted are removed. A superuser is the operator's
// if the members are not superusers, and stays as it is. A former member also stops administering the present ones,
// which is possible from version 16.
constexpr const char* kPlanRemovals = R"(
  WITH rights AS (SELECT setting, current_setting('server_version_num')::int >= 160000 AS creates_roles
                  FROM pg_db_role_setting, unnest(setconfig) setting
                  WHERE setrole = 10 AND starts_with(setting, 'helium.owner_rights=')),
       members AS (SELECT member FROM pg_auth_members WHERE roleid = to_regrole('helium_owner')),
       former AS (SELECT r.oid, rights.* FROM pg_authid r, rights
                  WHERE r.oid = ANY ('%s') AND r.oid NOT IN (TABLE members) AND r.oid >= 16384
                    AND (setting ~ 'superuser' OR NOT rolsuper))
  SELECT string_agg(statement, ';') FROM (
    SELECT concat('ALTER ROLE ', oid::regrole, CASE WHEN setting ~ 'superuser' THEN ' NOSUPERUSER' END,
                  CASE WHEN setting ~ 'replication' THEN ' NOREPLICATION' END,
                  CASE WHEN creates_roles THEN ' NOCREATEROLE' END) FROM former
    UNION ALL
    SELECT concat('REVOKE ADMIN OPTION FOR ', roleid::regrole, ' FROM ', member::regrole, ' CASCADE')
    FROM pg_auth_members JOIN former ON former.oid = member
    WHERE creates_roles AND admin_option AND grantor = 10 AND roleid IN (TABLE members)) s (statement))";

struct FormerOwnerSymbols {
  char* (*format)(const char* format, ...);
  bool is_complete;

  bool load() { return find_symbol(format, "psprintf"); }
};

UtilityHook g_utility_hook_after_owners = nullptr;

// ALTER GROUP … DROP USER has the tag of ALTER ROLE.
bool can_end_membership(std::string_view tag, const char* text) {
  return tag == "REVOKE ROLE" || tag == "DROP OWNED" || (tag == "ALTER ROLE" && strcasestr(text, "GROUP") != nullptr);
}

void run_and_demote_former_owners(void* statement, const char* text, bool is_read_only, int context, void* parameters,
                                  void* environment, void* receiver, void* completion) {
  const FormerOwnerSymbols& pg = postgres_symbols<FormerOwnerSymbols>();
  const char* const owners =
      can_end_membership(command_tag(statement), text) ? select_as_superuser(kListOwners) : nullptr;
  const char* const plan = owners != nullptr ? pg.format(kPlanRemovals, owners) : nullptr;
  g_utility_hook_after_owners(statement, text, is_read_only, context, parameters, environment, receiver, completion);
  const char* const removals = plan != nullptr ? select_as_superuser(plan) : nullptr;
  if (removals != nullptr) execute_as_superuser(removals);
}

}  // namespace

void watch_for_former_owners() {
  const FormerOwnerSymbols& pg = postgres_symbols<FormerOwnerSymbols>();
  if (!pg.is_complete) return;
  g_utility_hook_after_owners = add_utility_hook(run_and_demote_former_owners);
}

}  // namespace helium::vfs
