#include "compute/vfs/preload/postgres/tables/forced_row_security.h"

#include <stdint.h>
#include <string.h>

#include "compute/vfs/preload/postgres/utility_hook.h"

namespace helium::vfs {
namespace {

constexpr int kNoForceRowSecurity = 4;  // SECURITY_NOFORCE_RLS

struct RowSecuritySymbols {
  const bool* row_security;
  void* const* subscription_worker;
  void (*get_user)(uint32_t* role, int* flags);
  void (*set_user)(uint32_t role, int flags);
  uint32_t (*find_role)(const char* name, bool missing_ok);
  bool (*has_privileges_of)(uint32_t member, uint32_t role);
  void (*register_callback)(void (*callback)(int event, void* argument), void* argument);
  const char* (*setting)(const char* name, bool missing_ok, bool restrict_privileged);
  bool is_complete;

  bool load() {
    return find_symbol(row_security, "row_security") && find_symbol(subscription_worker, "MyLogicalRepWorker") &&
           find_symbol(get_user, "GetUserIdAndSecContext") && find_symbol(set_user, "SetUserIdAndSecContext") &&
           find_symbol(find_role, "get_role_oid") && find_symbol(has_privileges_of, "has_privs_of_role") &&
           find_symbol(register_callback, "RegisterXactCallback") && find_symbol(setting, "GetConfigOption");
  }
};

const RowSecuritySymbols& row_security_symbols() { return postgres_symbols<RowSecuritySymbols>(); }

UtilityHook g_utility_hook_after_exemption = nullptr;

// `text` has all statements that the client sent together. The parse tree is not used, because its layout differs
// between versions.
bool transfers_whole_table(const char* command, const char* text) {
  if (strcmp(command, "DECLARE CURSOR") == 0) return strstr(text, "DECLARE _pg_dump_cursor ") != nullptr;
  const char* const copy = strcmp(command, "COPY") == 0 ? strcasestr(text, "COPY") : nullptr;
  return copy != nullptr && copy[4 + strspn(copy + 4, " \t\r\n")] != '(';
}

// Other roles must not get the flag, because a view of the table's owner would then show them all rows. That includes
// the other members of helium_owner, since an application may log in as one and rely on the policies.
bool is_owner_of_database(uint32_t role) {
  const RowSecuritySymbols& pg = row_security_symbols();
  const uint32_t group = pg.find_role("helium_owner", true);
  return group != 0 && pg.has_privileges_of(role, group) &&
         pg.has_privileges_of(role, pg.find_role("pg_database_owner", false));
}

// After an error, PostgreSQL restores the flags when it aborts the transaction or the subtransaction.
void on_utility_statement(void* statement, const char* text, bool is_read_only, int context, void* parameters,
                          void* environment, void* receiver, void* completion) {
  const RowSecuritySymbols& pg = row_security_symbols();
  uint32_t role = 0;
  int flags = 0;
  pg.get_user(&role, &flags);
  const bool is_exempt = context == kUtilityFromClient && !*pg.row_security &&
                         transfers_whole_table(command_tag(statement), text) && is_owner_of_database(role);
  if (is_exempt) pg.set_user(role, flags | kNoForceRowSecurity);
  g_utility_hook_after_exemption(statement, text, is_read_only, context, parameters, environment, receiver, completion);
  if (is_exempt) pg.set_user(role, flags);
}

// A worker commits a transaction when it connects to its database. PostgreSQL keeps the flag from then on.
void exempt_subscription_worker(int, void*) {
  const RowSecuritySymbols& pg = row_security_symbols();
  if (*pg.subscription_worker == nullptr) return;
  uint32_t role = 0;
  int flags = 0;
  pg.get_user(&role, &flags);
  pg.set_user(role, flags | kNoForceRowSecurity);
}

}  // namespace

void install_row_security_hooks() {
  const RowSecuritySymbols& pg = row_security_symbols();
  if (!pg.is_complete) return;
  g_utility_hook_after_exemption = add_utility_hook(on_utility_statement);
  // A build with assertions checks that a transaction starts without flags.
  if (strcmp(pg.setting("debug_assertions", false, false), "off") == 0)
    pg.register_callback(exempt_subscription_worker, nullptr);
}

}  // namespace helium::vfs
