#include "compute/vfs/preload/postgres/demotion.h"

#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <string_view>

#include "compute/vfs/preload/postgres/raise_error.h"

namespace helium::vfs {
namespace {

constexpr std::string_view kBeforeCommitPrefix = "/* helium: before commit:";
constexpr int kPreCommitEvent = 5, kPrePrepareEvent = 7;  // XACT_EVENT_PRE_COMMIT, XACT_EVENT_PRE_PREPARE
constexpr uint32_t kBootstrapSuperuser = 10;
constexpr int kLocalUserIdChange = 1;  // SECURITY_LOCAL_USERID_CHANGE

struct DemotionSymbols {
  void (*register_callback)(void (*)(int, void*), void*);
  uint32_t (*session_user)();
  bool (*is_superuser)(uint32_t);
  void (*set_authenticated_user)(uint32_t, bool);  // From version 17, it has only the first parameter.
  void (*set_session_user)(uint32_t, bool);
  void (*get_user)(uint32_t*, int*);
  void (*set_user)(uint32_t, int);
  void* (*transaction_snapshot)();
  void (*push_snapshot)(void*);
  void (*pop_snapshot)();
  int (*connect)();
  int (*execute)(const char*, bool, long);
  int (*finish)();
  bool is_complete;

  bool load() {
    return find_symbol(register_callback, "RegisterXactCallback") && find_symbol(session_user, "GetSessionUserId") &&
           find_symbol(is_superuser, "superuser_arg") &&
           find_symbol(set_authenticated_user, "SetAuthenticatedUserId") &&
           find_symbol(set_session_user, "SetSessionAuthorization") &&
           find_symbol(get_user, "GetUserIdAndSecContext") && find_symbol(set_user, "SetUserIdAndSecContext") &&
           find_symbol(transaction_snapshot, "GetTransactionSnapshot") &&
           find_symbol(push_snapshot, "PushActiveSnapshot") && find_symbol(pop_snapshot, "PopActiveSnapshot") &&
           find_symbol(connect, "SPI_connect") && find_symbol(execute, "SPI_execute") &&
           find_symbol(finish, "SPI_finish");
  }
};

char* g_before_commit = nullptr;  // The SQL for the current transaction, from malloc().
bool g_has_transaction_callback = false;

// After an error, PostgreSQL aborts the transaction, and restores the user and the snapshots itself.
void run_before_commit() {
  const DemotionSymbols& pg = postgres_symbols<DemotionSymbols>();
  uint32_t user;
  int context;
  pg.get_user(&user, &context);
  pg.set_user(kBootstrapSuperuser, context | kLocalUserIdChange);
  pg.push_snapshot(pg.transaction_snapshot());
  if (pg.connect() < 0 || pg.execute(g_before_commit, false, 0) < 0 || pg.finish() < 0)
    raise_error("XX000", "could not restore the roles before the commit");
  pg.pop_snapshot();
  pg.set_user(user, context);
}

void on_transaction_event(int event, void*) {
  if (g_before_commit == nullptr) return;
  if (event == kPrePrepareEvent) raise_error("0A000", "cannot prepare a transaction that has demoted the superusers");
  if (event == kPreCommitEvent) run_before_commit();
  free(g_before_commit);
  g_before_commit = nullptr;
}

}  // namespace

void prepare_for_demotion() {
  const char* const* statement;
  if (g_before_commit != nullptr || !find_symbol(statement, "debug_query_string") || *statement == nullptr ||
      !std::string_view(*statement).starts_with(kBeforeCommitPrefix))
    return;
  const DemotionSymbols& pg = postgres_symbols<DemotionSymbols>();
  if (!pg.is_complete)
    raise_error("0A000", "a superuser cannot give up its rights in this release of PostgreSQL",
                "Install the newest minor release, or choose an ordinary role.");
  // Otherwise an ordinary role could get here through a superuser's SECURITY DEFINER function.
  if (!pg.is_superuser(pg.session_user())) return;
  if (!g_has_transaction_callback) pg.register_callback(on_transaction_event, nullptr);
  g_has_transaction_callback = true;
  const char *const begin = *statement + kBeforeCommitPrefix.size(), *const end = strstr(begin, "*/");
  g_before_commit = strndup(begin, static_cast<size_t>(end - begin));  // The parser has seen the comment's end.
  if (g_before_commit == nullptr) raise_error("53200", "out of memory");
  // Up to version 16, SET SESSION AUTHORIZATION asks only whether the role was a superuser when it logged in.
  pg.set_authenticated_user(pg.session_user(), false);
  pg.set_session_user(pg.session_user(), false);
}

}  // namespace helium::vfs
