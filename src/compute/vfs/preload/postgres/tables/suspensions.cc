#include "compute/vfs/preload/postgres/tables/suspensions.h"

#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <initializer_list>

#include "compute/vfs/preload/postgres/superuser_sql.h"
#include "compute/vfs/preload/postgres/utility_hook.h"

namespace helium::vfs {
namespace {

// The queries are formats for psprintf(). An index stands for its table.
constexpr const char* kFindOwnTable = R"(
  SELECT oid FROM pg_class
  WHERE oid = coalesce((SELECT indrelid FROM pg_index WHERE indexrelid = '%1$u'), '%1$u') AND oid >= 16384
    AND relkind IN ('r', 'p') AND pg_has_role('%2$u'::oid, relowner, 'USAGE'))";

// This takes the name of a column of `changes`, the kind and the OID. It returns the statements for that direction.
// Version 14 marks a partition's copy of a trigger as internal. An index gets what DEFERRABLE would give it. Its
// table always gets a new row in pg_class, because ANALYZE does not see the trigger, and may clear the old row's flag.
constexpr const char* kListStatements = R"(
  WITH changes (kind, suspend, restore) AS (
    SELECT kind, format(template, off_state, on_state), format(template, on_state, off_state)
    FROM (SELECT 'triggers', 'pg_trigger', 'tgenabled', 'D', tgenabled::text, 'oid = ' || oid FROM pg_trigger
          WHERE tgrelid = '%3$u' AND tgenabled IN ('O', 'A') AND tgconstraint = 0 AND (NOT tgisinternal OR tgparentid <> 0)
          UNION ALL
          SELECT 'triggers', 'pg_rewrite', 'ev_enabled', 'D', ev_enabled::text, 'oid = ' || oid FROM pg_rewrite
          WHERE ev_class = '%3$u' AND ev_enabled IN ('O', 'A')
          UNION ALL
          SELECT 'triggers', 'pg_class', 'relforcerowsecurity', 'f', 't', 'oid = ' || oid FROM pg_class
          WHERE oid = '%3$u' AND relrowsecurity AND relforcerowsecurity
          UNION ALL
          SELECT 'identities', 'pg_attribute', 'attidentity', 'd', 'a', concat('attrelid = ', attrelid, ' AND attnum = ', attnum)
          FROM pg_attribute WHERE attrelid = '%3$u' AND attidentity = 'a'
          UNION ALL
          SELECT 'index', 'pg_trigger', 'tgfoid', '"RI_FKey_noaction_upd"'::regproc::oid::text, tgfoid::text, 'oid = ' || oid
          FROM pg_trigger JOIN pg_index ON indexrelid = tgconstrindid AND indrelid = tgrelid
          WHERE indexrelid = '%3$u' AND indimmediate AND tgfoid = '"RI_FKey_cascade_upd"'::regproc
         ) flags (kind, catalog, field, off_state, on_state, condition),
         concat('UPDATE ', catalog, ' SET ', field, ' = %%L WHERE ', field, ' = %%L AND ', condition) template
    UNION ALL
    SELECT 'index',
           $$UPDATE pg_index SET indimmediate = false WHERE indexrelid = '%3$u';
             UPDATE pg_class SET relhastriggers = true FROM pg_index
             WHERE indexrelid = '%3$u' AND oid = indrelid;
             INSERT INTO pg_trigger (oid, tgrelid, tgparentid, tgname, tgfoid, tgtype, tgenabled, tgisinternal, tgconstrrelid,
                                     tgconstrindid, tgconstraint, tgdeferrable, tginitdeferred, tgnargs, tgattr, tgargs)
             SELECT pg_nextoid('pg_trigger', 'oid', 'pg_trigger_oid_index'), indrelid, 0, 'helium_merge_%3$u',
                    'unique_key_recheck'::regproc, 21 /* AFTER INSERT OR UPDATE FOR EACH ROW */, 'A', true, 0,
                    indexrelid, 0, false, false, 0, '', ''
             FROM pg_index WHERE indexrelid = '%3$u'$$,
           $$DELETE FROM pg_trigger WHERE tgconstrindid = '%3$u' AND tgconstraint = 0;
             UPDATE pg_index SET indimmediate = true WHERE indexrelid = '%3$u'$$
    FROM pg_index JOIN pg_class ON oid = indexrelid
    WHERE oid = '%3$u' AND relkind = 'i' AND indimmediate AND (indisunique OR indisexclusion))
  SELECT string_agg(%1$s, '; ') FROM changes WHERE kind = '%2$s')";

struct SuspensionSymbols {
  uint32_t (*current_user)();
  void (*lock_relation)(uint32_t relation, int mode);
  void (*invalidate_relation)(uint32_t relation);
  void (*refuse_if_read_only)(const char* command);
  uint32_t (*current_command)(bool writes);
  char* (*format)(const char* format, ...);
  bool (*is_in_savepoint)();
  const int* isolation_level;
  void* const* transaction_memory;
  void* (*allocate)(void* memory, size_t size);
  char* (*copy_text)(void* memory, const char* text);
  void (*register_callback)(void (*callback)(int event, void* argument), void* argument);
  bool is_complete;

  bool load() {
    return find_symbol(current_user, "GetUserId") && find_symbol(lock_relation, "LockRelationOid") &&
           find_symbol(invalidate_relation, "CacheInvalidateRelcacheByRelid") &&
           find_symbol(current_command, "GetCurrentCommandId") &&
           find_symbol(refuse_if_read_only, "PreventCommandIfReadOnly") && find_symbol(format, "psprintf") &&
           find_symbol(isolation_level, "XactIsoLevel") && find_symbol(is_in_savepoint, "IsSubTransaction") &&
           find_symbol(transaction_memory, "TopTransactionContext") && find_symbol(allocate, "MemoryContextAlloc") &&
           find_symbol(copy_text, "MemoryContextStrdup") && find_symbol(register_callback, "RegisterXactCallback");
  }
};

// It lives in the memory of the transaction.
struct Suspension {
  uint32_t table;
  const char* restore;
  const Suspension* earlier;
  bool defers_index;  // This suspension or an earlier one does.
};

const Suspension* g_newest_suspension = nullptr;
UtilityHook g_utility_hook_after_suspension = nullptr;

bool is_index_deferred() { return g_newest_suspension != nullptr && g_newest_suspension->defers_index; }

void change_catalog_of(uint32_t table, const char* statements) {
  const SuspensionSymbols& pg = postgres_symbols<SuspensionSymbols>();
  execute_as_superuser(statements);
  pg.invalidate_relation(table);
  // PostgreSQL applies an invalidation at the end of a command only if that command has written something.
  pg.current_command(/*writes=*/true);
}

// `kind` consists of letters.
void suspend(const char* kind, uint32_t relation) {
  constexpr int kRowExclusiveLock = 3, kReadCommitted = 1;
  const SuspensionSymbols& pg = postgres_symbols<SuspensionSymbols>();
  pg.refuse_if_read_only("ALTER TABLE");
  if (*pg.isolation_level > kReadCommitted)  // The updates would not see the newest rows of the catalog.
    raise_error("25001", "helium_merge.suspend needs the isolation level READ COMMITTED");
  const char* const find_table = pg.format(kFindOwnTable, relation, pg.current_user());
  const char* const found = select_as_superuser(find_table);
  if (found == nullptr) return;
  const auto table = static_cast<uint32_t>(strtoul(found, nullptr, 10));
  pg.lock_relation(table, kRowExclusiveLock);
  if (select_as_superuser(find_table) == nullptr) return;  // The owner may have changed during the wait.
  const char* const restore = select_as_superuser(pg.format(kListStatements, "restore", kind, relation));
  const char* const statements = select_as_superuser(pg.format(kListStatements, "suspend", kind, relation));
  if (restore == nullptr || statements == nullptr) return;
  auto* const suspension = static_cast<Suspension*>(pg.allocate(*pg.transaction_memory, sizeof(Suspension)));
  *suspension = {table, pg.copy_text(*pg.transaction_memory, restore), g_newest_suspension,
                 relation != table || is_index_deferred()};
  g_newest_suspension = suspension;
  change_catalog_of(table, statements);
}

void follow_request(const char* request) {
  // A rollback to a savepoint would revert the catalog, but not the list of suspensions.
  if (postgres_symbols<SuspensionSymbols>().is_in_savepoint())
    raise_error("25001", "helium_merge.suspend cannot be set inside a savepoint");
  char kind[16];
  uint32_t relation;
  if (sscanf(request, "%15[a-z] %u", kind, &relation) == 2) return suspend(kind, relation);
  for (; g_newest_suspension != nullptr; g_newest_suspension = g_newest_suspension->earlier)
    change_catalog_of(g_newest_suspension->table, g_newest_suspension->restore);
}

// DDL could drop the trigger that checks a deferred index, or copy that index.
bool is_allowed_while_deferred(const char* command) {
  for (const char* const each :
       {"SET", "SET CONSTRAINTS", "RESET", "SHOW", "SAVEPOINT", "RELEASE", "ROLLBACK", "COMMIT"})
    if (strcmp(command, each) == 0) return true;
  return false;
}

void run_or_suspend(void* statement, const char* text, bool is_read_only, int context, void* parameters,
                    void* environment, void* receiver, void* completion) {
  constexpr char kPrefix[] = "SET LOCAL helium_merge.suspend = '";
  if (context == kUtilityFromClient && strncmp(text, kPrefix, sizeof kPrefix - 1) == 0 && strchr(text, ';') == nullptr)
    follow_request(text + sizeof kPrefix - 1);
  if (is_index_deferred() && !is_allowed_while_deferred(command_tag(statement)))
    raise_error("25001", "this command cannot run while helium_merge.suspend defers an index");
  g_utility_hook_after_suspension(statement, text, is_read_only, context, parameters, environment, receiver,
                                  completion);
}

void refuse_to_commit_suspensions(int event, void*) {
  constexpr int kPreCommit = 5, kPrePrepare = 7;  // XactEvent
  const bool is_suspended = g_newest_suspension != nullptr;
  g_newest_suspension = nullptr;
  if (is_suspended && (event == kPreCommit || event == kPrePrepare))
    raise_error("25001", "a transaction cannot commit before it has set helium_merge.suspend to 'nothing'");
}

}  // namespace

void install_suspension_hook() {
  const SuspensionSymbols& pg = postgres_symbols<SuspensionSymbols>();
  if (!pg.is_complete) return;
  g_utility_hook_after_suspension = add_utility_hook(run_or_suspend);
  pg.register_callback(refuse_to_commit_suspensions, nullptr);
}

}  // namespace helium::vfs
