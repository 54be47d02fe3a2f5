#include "compute/vfs/preload/postgres/file_access.h"

#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <string_view>

#include "compute/vfs/preload/hook.h"
#include "compute/vfs/preload/postgres/raise_error.h"
#include "compute/vfs/preload/postgres/trusted_extensions.h"
#include "compute/vfs/preload/process.h"

namespace helium::vfs {
namespace {

struct UserSymbols {
  bool (*in_transaction)();
  bool (*superuser)();
  const char* (*setting)(const char*, bool, bool);
  bool is_complete;

  bool load() {
    return find_symbol(in_transaction, "IsTransactionState") && find_symbol(superuser, "superuser") &&
           find_symbol(setting, "GetConfigOption");
  }
};

// Outside of a transaction, as in a walsender or an apply worker, the catalogs cannot be read.
bool acts_as_superuser() {
  const UserSymbols& pg = postgres_symbols<UserSymbols>();
  if (!pg.is_complete || is_in_elevated_script()) return false;
  return pg.in_transaction() ? pg.superuser() : strcmp(pg.setting("is_superuser", false, false), "on") == 0;
}

// ---- Libraries

[[gnu::noinline]] void check_library(const char* name, const void* caller) {
  if (name == nullptr || !is_postgres_code(caller)) return;
  void* const* slot;
  const char* library_dir;
  if (!find_symbol(slot, "MyReplicationSlot") || *slot == nullptr || !find_symbol(library_dir, "pkglib_path")) return;
  const std::string_view path = name;
  if (path.substr(0, path.rfind('/')) == library_dir || acts_as_superuser()) return;
  raise_error("42501", "only a superuser can use an output plugin outside of PostgreSQL's library directory",
              "Name the plugin without a path, for example pgoutput.");
}

// ---- Connections

// libpq's PQconninfoOption.
struct ConnectionOption {
  char *keyword, *variable, *compiled, *value, *label, *display;
  int display_size;
};

// Returns libpq's function `name` from the copy of libpq that the caller's library was linked with.
template <typename Function>
Function* find_in_libpq(const char* name, const void* caller) {
  Dl_info info;
  void* const library = dladdr(caller, &info) != 0 ? dlopen(info.dli_fname, RTLD_LAZY | RTLD_NOLOAD) : nullptr;
  void* found = library != nullptr ? dlsym(library, name) : nullptr;
  if (library != nullptr) dlclose(library);
  Dl_info own;
  if (found == nullptr || (dladdr(found, &info) != 0 && dladdr(reinterpret_cast<void*>(check_may_back_up), &own) != 0 &&
                           info.dli_fbase == own.dli_fbase))
    found = dlsym(RTLD_NEXT, name);
  return reinterpret_cast<Function*>(found);
}

// Returns true if this process has a session whose connections are restricted. A walreceiver has no database.
bool restricts_connections() {
  const uint32_t* database;
  return find_symbol(database, "MyDatabaseId") && *database != 0 && !acts_as_superuser();
}

// An empty entry in the list stands for the default socket directory.
bool names_unix_socket(std::string_view hosts) {
  while (true) {
    const std::string_view host = hosts.substr(0, hosts.find(','));
    if (host.empty() || host.starts_with('/') || host.starts_with('@')) return true;
    if (host.size() == hosts.size()) return false;
    hosts.remove_prefix(host.size() + 1);
  }
}

// Returns the description of an option that only a superuser may use, or null. Files with the certificates of servers
// are allowed, because libpq only parses them.
const char* forbidden_option(std::string_view keyword, std::string_view value) {
  if (keyword == "host" && names_unix_socket(value)) return "a Unix socket";
  for (const char* each : {"passfile", "service", "servicefile", "sslcert", "sslkey", "sslkeylogfile"}) {
    if (keyword == each && !value.empty()) return each;
  }
  return nullptr;
}

void refuse_option(const char* option) {
  if (option == nullptr) return;
  char text[128];
  snprintf(text, sizeof text, "only a superuser can connect to another server with %s", option);
  raise_error("42501", text, "Connect with a host name, a port and a password.");
}

// libpq reports a malformed string itself.
void check_connection_string(const char* text, const void* caller) {
  ConnectionOption* const options =
      find_in_libpq<ConnectionOption*(const char*, char**)>("PQconninfoParse", caller)(text, nullptr);
  const char* forbidden = nullptr;
  for (const ConnectionOption* each = options; each != nullptr && each->keyword != nullptr && !forbidden; ++each) {
    if (each->value != nullptr) forbidden = forbidden_option(each->keyword, each->value);
  }
  find_in_libpq<void(ConnectionOption*)>("PQconninfoFree", caller)(options);
  refuse_option(forbidden);
}

// This also applies to superusers, because a script can call a function that a superuser owns.
void check_may_connect() {
  // raise_error() returns in the client programs that also have this library, such as pg_dump.
  if (!g_process.active()) raise_error("42501", "a copy, an upgrade or an import cannot connect to another server");
  const uint32_t* database;  // A standby's walreceiver has none, and connects only to its agent.
  if (find_symbol(database, "MyDatabaseId") && *database == 0) return;
  if (g_process.active() && getenv("HELIUM_VFS_NO_CONNECTIONS") != nullptr)
    raise_error(
        "42501", "this endpoint cannot connect to another server",
        "Diffs, masks and rehearsals never can. For a branch of a source, the operator can set helium.outgoing_connections.");
}

void* connect_by_string(const char* function, const char* text, const void* caller) {
  check_may_connect();
  if (restricts_connections()) check_connection_string(text, caller);
  return find_in_libpq<void*(const char*)>(function, caller)(text);
}

void* connect_by_arrays(const char* function, const char* const* keywords, const char* const* values,
                        int expands_dbname, const void* caller) {
  check_may_connect();
  const bool is_restricted = restricts_connections();
  for (size_t i = 0; is_restricted && keywords[i] != nullptr; ++i) {
    if (values[i] == nullptr || *values[i] == 0) continue;  // libpq ignores these.
    refuse_option(forbidden_option(keywords[i], values[i]));
    if (expands_dbname != 0 && strcmp(keywords[i], "dbname") == 0) check_connection_string(values[i], caller);
  }
  return find_in_libpq<void*(const char* const*, const char* const*, int)>(function, caller)(keywords, values,
                                                                                             expands_dbname);
}

}  // namespace

void check_may_back_up(const char* name) {
  const bool* is_walsender;
  if (name == nullptr || strcmp(name, ".") != 0 || getenv("HELIUM_VFS_SUPERUSER_BACKUPS") == nullptr ||
      !find_symbol(is_walsender, "am_walsender") || !*is_walsender || acts_as_superuser())
    return;
  raise_error("42501", "only a superuser can take a base backup of a project that has logical replication enabled",
              "Use pg_dump, or ask the operator to run 'helium timeline export'.");
}

}  // namespace helium::vfs

using namespace helium::vfs;

// The last statement must compile to a jump, because dlopen() searches the RUNPATH of the library that calls it.
HOOK_AS(void*, dlopen, (const char* name, int flags)) {
  static void* (*real_dlopen)(const char*, int) = nullptr;
  if (real_dlopen == nullptr) real_dlopen = reinterpret_cast<decltype(real_dlopen)>(dlsym(RTLD_NEXT, "dlopen"));
  check_library(name, __builtin_return_address(0));
  return real_dlopen(name, flags);
}

HOOK_AS(void*, PQconnectdb, (const char* text)) {
  return connect_by_string("PQconnectdb", text, __builtin_return_address(0));
}
HOOK_AS(void*, PQconnectStart, (const char* text)) {
  return connect_by_string("PQconnectStart", text, __builtin_return_address(0));
}
HOOK_AS(void*, PQconnectdbParams, (const char* const* keywords, const char* const* values, int expands_dbname)) {
  return connect_by_arrays("PQconnectdbParams", keywords, values, expands_dbname, __builtin_return_address(0));
}
HOOK_AS(void*, PQconnectStartParams, (const char* const* keywords, const char* const* values, int expands_dbname)) {
  return connect_by_arrays("PQconnectStartParams", keywords, values, expands_dbname, __builtin_return_address(0));
}
