#include "compute/vfs/preload/postgres/demotion.h"

#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <string_view>

#include "compute/vfs/preload/postgres/raise_error.h"
#include "compute/vfs/preload/postgres/superuser_sql.h"

namespace helium::vfs {
namespace {

constexpr std::string_view kBeforeCommitPrefix = "/* helium: before commit:";
constexpr int kPreCommitEvent = 5, kPrePrepareEvent = 7;  // XACT_EVENT_PRE_COMMIT, XACT_EVENT_PRE_PREPARE

struct DemotionSymbols {
  void (*register_callback)(void (*)(int, void*), void*);
  uint32_t (*session_user)();
  bool (*is_superuser)(uint32_t);
  void (*set_authenticated_user)(uint32_t, bool);  // From version 17, it has only the first parameter.
  void (*set_session_user)(uint32_t, bool);
  bool is_complete;

  bool load() {
    return find_symbol(register_callback, "RegisterXactCallback") && find_symbol(session_user, "GetSessionUserId") &&
           find_symbol(is_superuser, "superuser_arg") &&
           find_symbol(set_authenticated_user, "SetAuthenticatedUserId") &&
           find_symbol(set_session_user, "SetSessionAuthorization");
  }
};

char* g_before_commit = nullptr;  // The SQL for the current transaction, from malloc().
bool g_has_transaction_callback = false;

void on_transaction_event(int event, void*) {
  if (g_before_commit == nullptr) return;
  if (event == kPrePrepareEvent) raise_error("0A000", "cannot prepare a transaction that has demoted the superusers");
  if (event == kPreCommitEvent) execute_as_superuser(g_before_commit);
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
