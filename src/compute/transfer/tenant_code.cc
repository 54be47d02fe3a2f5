#include "compute/transfer/tenant_code.h"

#include <fmt/format.h>

#include "compute/transfer/source_config.h"
#include "compute/transfer/upgrade.h"

namespace helium::transfer {
namespace {

// In the following statements, {0} is kBlockedFunctionMarker. Only a superuser could create an access method of that
// name. A function with a setting is never inlined.
constexpr const char* kBlockFunctions = R"(SET exit_on_error = on;

SET search_path = pg_catalog;

UPDATE pg_proc SET proconfig = array_append(proconfig, 'default_table_access_method={0}')
WHERE prolang IN (SELECT oid FROM pg_language WHERE lanpltrusted)
  AND proowner NOT IN (SELECT oid FROM pg_authid WHERE rolsuper);

)";

constexpr const char* kUnblockFunctions = R"(SET exit_on_error = on;

SET search_path = pg_catalog;

UPDATE pg_proc SET proconfig = nullif(array_remove(proconfig, 'default_table_access_method={0}'), ARRAY[]::text[])
WHERE 'default_table_access_method={0}' = ANY (proconfig);

)";

// The constraint of a domain may call any function. The built-in functions that are not volatile are safe, except for
// table_to_xml() and its relatives, which run the query of a view. pg_depend omits built-in functions, so the query
// reads the OIDs of functions and of operators' functions from the stored expression. A blocked function is
// unsafe only if the default of an argument calls a function, because that happens before the call fails.
// The second part finds functions that would lose their own value of the setting.
constexpr const char* kFindUnsafeObjects = R"(
  SELECT 'unsafe', format('domain %s calls %s (database %s)', contypid::regtype, proname, current_database())
  FROM pg_constraint JOIN pg_type t ON t.oid = contypid JOIN pg_authid r ON r.oid = typowner,
       regexp_matches(conbin::text, 'funcid ([0-9]+)', 'g') AS found (ids) JOIN pg_proc p ON p.oid = ids[1]::oid
  WHERE NOT rolsuper AND CASE
    WHEN 'default_table_access_method={0}' = ANY (proconfig) THEN proargdefaults::text ~ 'funcid [0-9]'
    ELSE provolatile = 'v' OR (provolatile = 's' AND (p.oid >= 16384 OR proname ~ '_to_xml')) END
  UNION SELECT 'unsafe', format('function %s sets default_table_access_method (database %s)', oid::regprocedure,
                                current_database())
  FROM pg_proc
  WHERE (SELECT count(*) FROM unnest(proconfig) setting WHERE starts_with(setting, 'default_table_access_method=')) > 1)";

}  // namespace

Status block_tenant_code(const PostgresLauncher& postgres, const std::vector<std::string>& databases) {
  Findings findings;
  for (const std::string& database : databases) {
    HELIUM_TRY(add_findings(postgres, database, fmt::format(fmt::runtime(kFindUnsafeObjects), kBlockedFunctionMarker),
                            findings, fmt::format(fmt::runtime(kBlockFunctions), kBlockedFunctionMarker)));
  }
  if (findings.empty()) return {};
  return fail(
      kUpgradeRefused,
      "pg_upgrade cannot safely recreate these objects as a superuser: " + list_for_note(findings["unsafe"], 20),
      "Remove those constraints or settings, and add them again after the upgrade.");
}

Status unblock_tenant_code(const PostgresLauncher& postgres, const std::vector<std::string>& databases) {
  const std::string script = fmt::format(fmt::runtime(kUnblockFunctions), kBlockedFunctionMarker);
  for (const std::string& database : databases) HELIUM_TRY(run_single_user(postgres, database, script));
  return {};
}

}  // namespace helium::transfer
