#include "compute/vfs/preload/postgres/roles/copy_loader.h"

#include <stdint.h>
#include <string.h>

#include <string_view>

#include "compute/vfs/preload/postgres/utility_hook.h"

namespace helium::vfs {
namespace {

using AccessHook = void (*)(int access, uint32_t catalog, uint32_t object, int column, void* argument);

struct LoaderSymbols {
  AccessHook* access_hook;
  uint32_t (*session_user)();
  bool (*is_superuser)(uint32_t);
  bool (*in_restricted_operation)();
  const char* const* client_statement;
  bool is_complete;

  bool load() {
    return find_symbol(access_hook, "object_access_hook") && find_symbol(session_user, "GetSessionUserId") &&
           find_symbol(is_superuser, "superuser_arg") &&
           find_symbol(in_restricted_operation, "InSecurityRestrictedOperation") &&
           find_symbol(client_statement, "debug_query_string");
  }
};

UtilityHook g_utility_hook_after_loader = nullptr;
AccessHook g_access_hook_after_loader = nullptr;

void check_statement_of_function(bool changes_setting) {
  const LoaderSymbols& pg = postgres_symbols<LoaderSymbols>();
  if (pg.is_superuser(pg.session_user()) || (changes_setting && pg.in_restricted_operation())) return;
  raise_error("42501", "a function can only read and write rows while a copy is built");
}

void run_utility_of_loader(void* statement, const char* text, bool is_read_only, int context, void* parameters,
                           void* environment, void* receiver, void* completion) {
  constexpr int kPartOfOther = 3;  // PROCESS_UTILITY_SUBCOMMAND
  if (context != kUtilityFromClient && context != kPartOfOther)
    check_statement_of_function(strcmp(command_tag(statement), "SET") == 0);
  g_utility_hook_after_loader(statement, text, is_read_only, context, parameters, environment, receiver, completion);
}

// pg_restore and CopySession call set_config() themselves, in statements that run no function of a tenant.
void check_access_of_loader(int access, uint32_t catalog, uint32_t object, int column, void* argument) {
  constexpr int kExecutesFunction = 4;   // OAT_FUNCTION_EXECUTE
  constexpr uint32_t kSetConfig = 2078;  // F_SET_CONFIG
  if (access == kExecutesFunction && object == kSetConfig) {
    const char* const statement = *postgres_symbols<LoaderSymbols>().client_statement;
    if (statement == nullptr || !std::string_view(statement).starts_with("SELECT pg_catalog.set_config("))
      check_statement_of_function(/*changes_setting=*/true);
  }
  if (g_access_hook_after_loader != nullptr) g_access_hook_after_loader(access, catalog, object, column, argument);
}

}  // namespace

void restrict_copy_loader() {
  const LoaderSymbols& pg = postgres_symbols<LoaderSymbols>();
  if (!pg.is_complete) return raise_error("0A000", "this release of PostgreSQL lacks a function that Helium needs");
  g_utility_hook_after_loader = add_utility_hook(run_utility_of_loader);
  g_access_hook_after_loader = *pg.access_hook;
  *pg.access_hook = check_access_of_loader;
}

}  // namespace helium::vfs
