#include "compute/vfs/preload/postgres/superuser_sql.h"

#include <stdint.h>
#include <string.h>

#include "compute/vfs/preload/postgres/raise_error.h"

namespace helium::vfs {
namespace {

// The start of PostgreSQL's SPITupleTable.
struct SpiRows {
  void* description;
  void** rows;
  uint64_t count;
};

struct SpiSymbols {
  void (*get_user)(uint32_t* role, int* flags);
  void (*set_user)(uint32_t role, int flags);
  int (*save_settings)();
  int (*change_setting)(const char* name, const char* value, int context, int source, int action, bool applies,
                        int error_level, bool is_reload);
  void (*restore_settings)(bool is_commit, int level);
  void (*next_command)();
  void* (*latest_snapshot)();
  void (*push_snapshot)(void*);
  void (*pop_snapshot)();
  int (*connect)();
  int (*execute)(const char* sql, bool is_read_only, long rows_max);
  SpiRows* const* result;
  const char* (*value_of)(void* row, void* description, int column);
  void* (*allocate_for_caller)(size_t size);
  int (*finish)();
  bool is_complete;

  bool load() {
    return find_symbol(get_user, "GetUserIdAndSecContext") && find_symbol(set_user, "SetUserIdAndSecContext") &&
           find_symbol(save_settings, "NewGUCNestLevel") && find_symbol(change_setting, "set_config_option") &&
           find_symbol(restore_settings, "AtEOXact_GUC") && find_symbol(next_command, "CommandCounterIncrement") &&
           find_symbol(latest_snapshot, "GetLatestSnapshot") && find_symbol(push_snapshot, "PushActiveSnapshot") &&
           find_symbol(pop_snapshot, "PopActiveSnapshot") && find_symbol(connect, "SPI_connect") &&
           find_symbol(execute, "SPI_execute") && find_symbol(result, "SPI_tuptable") &&
           find_symbol(value_of, "SPI_getvalue") && find_symbol(allocate_for_caller, "SPI_palloc") &&
           find_symbol(finish, "SPI_finish");
  }
};

const char* copy_first_value(const SpiSymbols& pg) {
  const SpiRows* const result = *pg.result;
  const char* const value = result->count == 0 ? nullptr : pg.value_of(result->rows[0], result->description, 1);
  return value == nullptr ? nullptr : strcpy(static_cast<char*>(pg.allocate_for_caller(strlen(value) + 1)), value);
}

const char* run_as_superuser(const char* sql, bool is_query) {
  constexpr uint32_t kBootstrapSuperuser = 10;
  constexpr int kLocalUserIdChange = 1;                          // SECURITY_LOCAL_USERID_CHANGE
  constexpr int kUserContext = 6, kFromSession = 13, kSave = 2;  // PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE
  const SpiSymbols& pg = postgres_symbols<SpiSymbols>();
  if (!pg.is_complete) raise_error("0A000", "this release of PostgreSQL lacks a function that Helium needs");
  uint32_t role;
  int flags;
  pg.get_user(&role, &flags);
  pg.set_user(kBootstrapSuperuser, flags | kLocalUserIdChange);
  const int level = pg.save_settings();
  pg.change_setting("search_path", "pg_catalog, pg_temp", kUserContext, kFromSession, kSave, true, 0, false);
  pg.next_command();
  pg.push_snapshot(pg.latest_snapshot());
  if (pg.connect() < 0 || pg.execute(sql, is_query, 0) < 0) raise_error("XX000", "could not run Helium's own SQL");
  const char* const value = is_query ? copy_first_value(pg) : nullptr;
  pg.finish();
  pg.pop_snapshot();
  pg.restore_settings(false, level);
  pg.set_user(role, flags);
  return value;
}

}  // namespace

void execute_as_superuser(const char* sql) { run_as_superuser(sql, /*is_query=*/false); }

const char* select_as_superuser(const char* query) { return run_as_superuser(query, /*is_query=*/true); }

}  // namespace helium::vfs
