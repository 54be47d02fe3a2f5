#include "compute/vfs/preload/postgres/trusted_extensions.h"

#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <string_view>

#include "compute/vfs/preload/postgres/raise_error.h"
#include "compute/vfs/preload/real.h"

namespace helium::vfs {
namespace {

using Oid = uint32_t;
using ObjectAccessHook = void (*)(int access, Oid catalog, Oid object, int column, void* argument);
using NeedsFmgrHook = bool (*)(Oid function);

constexpr Oid kPgProc = 1255;
constexpr Oid kFirstNormalObjectId = 16384;
constexpr int kFunctionExecute = 4;  // OAT_FUNCTION_EXECUTE
constexpr uint64_t kAclExecute = 1 << 7;

struct ExtensionSymbols {
  const bool* creating_extension;
  const Oid* current_extension;
  ObjectAccessHook* object_access_hook;
  NeedsFmgrHook* needs_fmgr_hook;
  bool (*superuser)();
  bool (*superuser_arg)(Oid);
  Oid (*outer_user)();
  int (*cache_of_catalog)(Oid);
  int16_t (*owner_column)(Oid);
  void* (*search_cache)(int, uintptr_t);
  uintptr_t (*cached_column)(int, void*, int16_t, bool*);
  void (*release_tuple)(void*);
  char* (*function_name)(Oid);
  char (*volatility)(Oid);
  Oid (*extension_of)(Oid, Oid);
  int (*object_aclcheck)(Oid, Oid, Oid, uint64_t);  // From version 16.
  int (*pg_proc_aclcheck)(Oid, Oid, uint32_t);      // Up to version 15.
  void (*reset_plan_cache)();
  bool is_complete;

  bool load() {
    return find_symbol(creating_extension, "creating_extension") &&
           find_symbol(current_extension, "CurrentExtensionObject") &&
           find_symbol(object_access_hook, "object_access_hook") && find_symbol(needs_fmgr_hook, "needs_fmgr_hook") &&
           find_symbol(superuser, "superuser") && find_symbol(superuser_arg, "superuser_arg") &&
           find_symbol(outer_user, "GetOuterUserId") && find_symbol(cache_of_catalog, "get_object_catcache_oid") &&
           find_symbol(owner_column, "get_object_attnum_owner") && find_symbol(search_cache, "SearchSysCache1") &&
           find_symbol(cached_column, "SysCacheGetAttr") && find_symbol(release_tuple, "ReleaseSysCache") &&
           find_symbol(function_name, "get_func_name") && find_symbol(volatility, "func_volatile") &&
           find_symbol(extension_of, "getExtensionOfObject") && find_symbol(reset_plan_cache, "ResetPlanCache") &&
           (find_symbol(object_aclcheck, "object_aclcheck") || find_symbol(pg_proc_aclcheck, "pg_proc_aclcheck"));
  }
};

// Without all symbols, a script could not be restricted. No extension is presented as trusted in that case.
const ExtensionSymbols& extension_symbols() { return postgres_symbols<ExtensionSymbols>(); }

Oid g_elevated_extension = 0;       // The extension whose script was opened last, if that was for an ordinary role.
bool g_is_from_allow_list = false;  // If not, PostgreSQL itself trusts that extension.
bool g_has_function_hooks = false;
ObjectAccessHook g_next_object_access_hook = nullptr;
NeedsFmgrHook g_next_needs_fmgr_hook = nullptr;

// ---- The functions that an elevated script may call

void refuse_function(Oid function, const char* reason) {
  const char* name = extension_symbols().function_name(function);
  char text[256];
  snprintf(text, sizeof text, "the extension's script would call function \"%s\" as a superuser, but %s",
           name != nullptr ? name : "", reason);
  raise_error("42501", text,
              "Rename your function, operator or domain that has the name of a built-in one, or create the extension "
              "in an empty schema.");
}

void check_function_owner(Oid function) {
  const ExtensionSymbols& pg = extension_symbols();
  const int cache = pg.cache_of_catalog(kPgProc);
  void* const tuple = pg.search_cache(cache, function);
  if (tuple == nullptr) return refuse_function(function, "it does not exist");
  bool is_null = false;
  const auto owner = static_cast<Oid>(pg.cached_column(cache, tuple, pg.owner_column(kPgProc), &is_null));
  pg.release_tuple(tuple);
  if (!pg.superuser_arg(owner)) refuse_function(function, "an ordinary role owns it");
}

// Returns true for the built-in functions that anyone may call, and that run SQL, change the session's settings or read
// files. pg_read_file_old() exists up to version 16, and checks for a superuser itself.
bool is_unsafe_builtin(std::string_view name) {
  return name.contains("_to_xml") || name == "ts_stat" || name == "ts_rewrite" || name == "set_config" ||
         name == "pg_read_file_old";
}

// The check constraint of a domain can call functions of superusers with any arguments, and a call of a function with
// one argument resolves to a domain of the same name. So owning a function is not the only way to run code.
void check_function_call(Oid function) {
  const ExtensionSymbols& pg = extension_symbols();
  check_function_owner(function);
  // The scripts that PostgreSQL trusts are written against such attacks, and some call set_config() for that purpose.
  if (!g_is_from_allow_list) return;
  if (function >= kFirstNormalObjectId) {
    if (pg.volatility(function) != 'i' && pg.extension_of(kPgProc, function) != g_elevated_extension)
      refuse_function(function, "it is neither immutable nor part of the extension");
    return;
  }
  const int denied = pg.object_aclcheck != nullptr ? pg.object_aclcheck(kPgProc, function, pg.outer_user(), kAclExecute)
                                                   : pg.pg_proc_aclcheck(function, pg.outer_user(), kAclExecute);
  if (denied != 0 || is_unsafe_builtin(pg.function_name(function))) refuse_function(function, "that is not allowed");
}

void on_object_access(int access, Oid catalog, Oid object, int column, void* argument) {
  if (access == kFunctionExecute && is_in_elevated_script()) check_function_call(object);
  if (g_next_object_access_hook != nullptr) g_next_object_access_hook(access, catalog, object, column, argument);
}

// The planner calls this before it inlines an SQL function, for which on_object_access() is then never called.
bool on_function_lookup(Oid function) {
  if (is_in_elevated_script()) check_function_owner(function);
  return g_next_needs_fmgr_hook != nullptr && g_next_needs_fmgr_hook(function);
}

void begin_elevated_script() {
  const ExtensionSymbols& pg = extension_symbols();
  g_elevated_extension = *pg.current_extension;
  pg.reset_plan_cache();  // A cached plan may contain a function that is already inlined.
  if (g_has_function_hooks) return;
  g_has_function_hooks = true;
  g_next_object_access_hook = *pg.object_access_hook;
  g_next_needs_fmgr_hook = *pg.needs_fmgr_hook;
  *pg.object_access_hook = on_object_access;
  *pg.needs_fmgr_hook = on_function_lookup;
}

// ---- Files

std::string_view file_name_of(std::string_view path) { return path.substr(path.rfind('/') + 1); }

// Returns the extension of a file "EXTENSION.control" or "EXTENSION--VERSIONS.sql".
std::string_view extension_of_file(std::string_view path) {
  const std::string_view file = file_name_of(path);
  return file.substr(0, file.ends_with(".sql") ? file.find("--") : file.rfind('.'));
}

bool is_allowed_extension(std::string_view extension) {
  const char* const allowed = getenv("HELIUM_VFS_EXTENSIONS");
  for (std::string_view list = allowed != nullptr ? allowed : ""; !list.empty();) {
    const std::string_view each = list.substr(0, list.find(','));
    if (each == extension) return true;
    list.remove_prefix(each.size() + (each.size() < list.size()));
  }
  return false;
}

bool is_extension_script(std::string_view path) {
  return path.ends_with(".sql") && file_name_of(path).contains("--") && extension_symbols().is_complete &&
         *extension_symbols().creating_extension;
}

// PostgreSQL has already switched to the superuser when it reads the script. The extensions that it trusts by itself
// count too, because their scripts fire event triggers, whose functions a former superuser can replace.
bool is_elevated_script() {
  const ExtensionSymbols& pg = extension_symbols();
  return pg.superuser() && !pg.superuser_arg(pg.outer_user());
}

// Returns the statements that follow a script. The superuser owns the extension's objects, so the database's owner
// could not use these ones otherwise.
const char* grants_after_script(std::string_view path) {
  const std::string_view extension = extension_of_file(path);
  if (extension == "postgres_fdw")
    return "\nGRANT USAGE ON FOREIGN DATA WRAPPER postgres_fdw TO pg_database_owner WITH GRANT OPTION;\n";
  if (extension == "dblink")
    return "\nGRANT USAGE ON FOREIGN DATA WRAPPER dblink_fdw TO pg_database_owner WITH GRANT OPTION;\n";
  if (extension == "pg_stat_statements")
    return "\nGRANT EXECUTE ON FUNCTION pg_stat_statements_reset TO pg_database_owner;\n";
  if (extension == "dict_xsyn") return "\nALTER TEXT SEARCH DICTIONARY xsyn OWNER TO pg_database_owner;\n";
  return "";
}

// Returns a stream in memory with the file's content and then `suffix`, or null if the file cannot be read.
FILE* open_with_suffix(const char* name, const char* suffix) {
  FILE* const file = REAL(fopen)(name, "re");
  if (file == nullptr) return nullptr;
  struct stat status;
  FILE* stream = REAL(fstat)(fileno(file), &status) != 0
                     ? nullptr
                     : fmemopen(nullptr, static_cast<size_t>(status.st_size) + strlen(suffix) + 1, "w+");
  char buffer[4096];
  for (size_t size; stream != nullptr && (size = fread(buffer, 1, sizeof buffer, file)) > 0;)
    fwrite(buffer, 1, size, stream);
  if (stream != nullptr && (ferror(file) || fputs(suffix, stream) < 0 || fseek(stream, 0, SEEK_SET) != 0)) {
    fclose(stream);
    stream = nullptr;
  }
  fclose(file);
  return stream;
}

}  // namespace

FILE* open_extension_file(const char* name) {
  const std::string_view path = name != nullptr ? name : "";
  if (path.ends_with(".control") && is_allowed_extension(extension_of_file(path)) && extension_symbols().is_complete)
    return open_with_suffix(name, "\ntrusted = true\n");
  if (!is_extension_script(path)) return nullptr;
  g_elevated_extension = 0;
  if (!is_elevated_script()) return nullptr;
  // Such a script makes existing objects part of the extension, and later scripts would then trust them.
  if (file_name_of(path).contains("unpackaged"))
    raise_error("42501", "only a superuser can create an extension from unpackaged objects");
  g_is_from_allow_list = is_allowed_extension(extension_of_file(path));
  begin_elevated_script();
  const char* const grants = grants_after_script(path);
  return *grants != 0 ? open_with_suffix(name, grants) : nullptr;
}

size_t extension_script_growth(const char* name) {
  return name != nullptr && is_extension_script(name) && is_elevated_script() ? strlen(grants_after_script(name)) : 0;
}

bool is_in_elevated_script() {
  return g_elevated_extension != 0 && *extension_symbols().creating_extension &&
         *extension_symbols().current_extension == g_elevated_extension;
}

}  // namespace helium::vfs
