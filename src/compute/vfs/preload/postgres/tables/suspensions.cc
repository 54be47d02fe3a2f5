#include "compute/vfs/preload/postgres/tables/suspensions.h"

#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include "compute/vfs/preload/postgres/superuser_sql.h"
#include "compute/vfs/preload/postgres/utility_hook.h"

namespace helium::vfs {
namespace {

// These are formats for psprintf(). Version 14 marks a partition's copy of a trigger as internal.
constexpr const char* kOwnsTable = R"(
  SELECT true FROM pg_class
  WHERE oid = '%u' AND oid >= 16384 AND relkind IN ('r', 'p') AND pg_has_role('%u'::oid, relowner, 'USAGE'))";
constexpr const char* kSetTriggerState = R"(
  UPDATE pg_trigger SET tgenabled = '%s'
  WHERE tgrelid = '%u' AND oid = '%u' AND tgconstraint = 0 AND (NOT tgisinternal OR tgparentid <> 0))";
constexpr const char* kSetForcedRowSecurity = "UPDATE pg_class SET relforcerowsecurity = '%s' WHERE oid = '%u'";

struct SuspensionSymbols {
  uint32_t (*current_user)();
  void (*lock_relation)(uint32_t relation, int mode);
  void (*invalidate_relation)(uint32_t relation);
  void (*refuse_if_read_only)(const char* command);
  uint32_t (*current_command)(bool writes);
  char* (*format)(const char* format, ...);
  bool is_complete;

  bool load() {
    return find_symbol(current_user, "GetUserId") && find_symbol(lock_relation, "LockRelationOid") &&
           find_symbol(invalidate_relation, "CacheInvalidateRelcacheByRelid") &&
           find_symbol(current_command, "GetCurrentCommandId") &&
           find_symbol(refuse_if_read_only, "PreventCommandIfReadOnly") && find_symbol(format, "psprintf");
  }
};

UtilityHook g_utility_hook_after_suspension = nullptr;

// Returns false if the text has no valid comment, or if the role does not own the table.
bool try_without_blocking(const char* text) {
  constexpr int kRowExclusiveLock = 3;
  const SuspensionSymbols& pg = postgres_symbols<SuspensionSymbols>();
  constexpr char kPrefix[] = "/* helium: without blocking: ";
  uint32_t table, trigger;
  char state[2];
  if (strncmp(text, kPrefix, sizeof kPrefix - 1) != 0 ||
      sscanf(text + sizeof kPrefix - 1, "%u %u %1s", &table, &trigger, state) != 3 ||
      strchr(trigger != 0 ? "DOA" : "ft", state[0]) == nullptr)
    return false;
  pg.refuse_if_read_only("ALTER TABLE");
  const char* const owns_table = pg.format(kOwnsTable, table, pg.current_user());
  if (select_as_superuser(owns_table) == nullptr) return false;
  pg.lock_relation(table, kRowExclusiveLock);
  if (select_as_superuser(owns_table) == nullptr) return false;  // The owner may have changed during the wait.
  execute_as_superuser(trigger != 0 ? pg.format(kSetTriggerState, state, table, trigger)
                                    : pg.format(kSetForcedRowSecurity, state, table));
  pg.invalidate_relation(table);
  // PostgreSQL applies an invalidation at the end of a command only if that command has written something.
  pg.current_command(/*writes=*/true);
  return true;
}

void run_or_suspend(void* statement, const char* text, bool is_read_only, int context, void* parameters,
                    void* environment, void* receiver, void* completion) {
  if (context == kUtilityFromClient && strcmp(command_tag(statement), "ALTER TABLE") == 0 && try_without_blocking(text))
    return;
  g_utility_hook_after_suspension(statement, text, is_read_only, context, parameters, environment, receiver,
                                  completion);
}

}  // namespace

void install_suspension_hook() {
  if (postgres_symbols<SuspensionSymbols>().is_complete)
    g_utility_hook_after_suspension = add_utility_hook(run_or_suspend);
}

}  // namespace helium::vfs
