// Keeps roles that are not superusers from changing a system catalog through a view.
//
// PostgreSQL denies pg_write_all_data on the catalogs, but not on the system views. Some of these are automatically
// updatable, and the change of the underlying catalog is then checked against the view's owner, who is a superuser.
// With "UPDATE pg_group", the owner of a project could rename pg_execute_server_program to helium_owner, for example.
// The views exist in every database, including template0, so this file uses PostgreSQL's ExecutorCheckPerms_hook
// instead of changing them.
//
// The same hook keeps a session that was started with helium.hides_secrets=on from reading the catalogs that have the
// passwords for other servers. Such a session belongs to someone who may only read a protected branch, but it has the
// privileges of the branch's owner (docs/concepts/roles.md#secrets-on-a-copy).
//
// Threads: Only the process's main thread. Source: PostgreSQL 14 to 19 aclchk.c, execMain.c, parsenodes.h, pg_list.h.

#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "compute/vfs/preload/postgres/demotion.h"
#include "compute/vfs/preload/postgres/raise_error.h"

namespace helium::vfs {
namespace {

constexpr uint32_t kFirstGenbkiObjectId = 10000;  // The catalogs have lower OIDs, and the system views higher ones.
constexpr uint32_t kPgAuthid = 1260;
constexpr uint32_t kAclWrite = 1 | 4 | 8;  // ACL_INSERT | ACL_UPDATE | ACL_DELETE

// The start of PostgreSQL's List of pointers.
struct List {
  int tag, length, max_length;
  const char* const* elements;
};

// The byte offsets of the fields relid and requiredPerms in an element of the list.
struct EntryLayout {
  size_t relation, permissions;
};
constexpr EntryLayout kRangeTblEntry{8, 196};     // Versions 14 and 15.
constexpr EntryLayout kRtePermissionInfo{4, 16};  // From version 16.

bool (*g_is_superuser)() = nullptr;

// These are pg_subscription, pg_user_mapping and pg_statistic, each followed by its TOAST table.
bool is_catalog_with_secrets(uint32_t relation) {
  constexpr uint32_t kCatalogs[] = {6100, 4183, 1418, 4173, 2619, 2840};
  for (const uint32_t each : kCatalogs) {
    if (relation == each) return true;
  }
  return false;
}

// SET cannot change the value to which RESET returns. A parallel worker does not know that value, but it has the
// setting if its leader does.
bool session_hides_secrets() {
  constexpr const char* kSetting = "helium.hides_secrets";
  const char* (*current_value)(const char* name, bool missing_ok, bool restrict_privileged);
  const char* (*initial_value)(const char* name);
  const int* worker_number;
  if (!find_symbol(current_value, "GetConfigOption") || current_value(kSetting, true, false) == nullptr) return false;
  if (!find_symbol(initial_value, "GetConfigOptionResetString") ||
      !find_symbol(worker_number, "ParallelWorkerNumber") || *worker_number >= 0)
    return true;
  const char* const value = initial_value(kSetting);
  return value != nullptr && strcmp(value, "on") == 0;
}

bool check_entries(const List* entries, EntryLayout layout) {
  for (int i = 0; entries != nullptr && i < entries->length; ++i) {
    uint32_t relation, permissions;
    memcpy(&relation, entries->elements[i] + layout.relation, sizeof relation);
    memcpy(&permissions, entries->elements[i] + layout.permissions, sizeof permissions);
    if (relation != 0 && relation < kFirstGenbkiObjectId && (permissions & kAclWrite) != 0 && !g_is_superuser())
      raise_error("42501", "only a superuser can change a system catalog through a view");
    if (relation == kPgAuthid && (permissions & kAclWrite) != 0) prepare_for_demotion();
    if (is_catalog_with_secrets(relation) && session_hides_secrets())
      raise_error(
          "42501",
          "only an admin can read the subscriptions, user mappings and planner statistics of a protected branch",
          "They can contain passwords. Create a branch, and read them there.");
  }
  return true;
}

bool check_range_table(const List* range_table, bool) { return check_entries(range_table, kRangeTblEntry); }

bool check_permission_infos(const List*, const List* infos, bool) { return check_entries(infos, kRtePermissionInfo); }

// This runs before PostgreSQL loads any extension, so there is no earlier hook to call.
__attribute__((constructor)) void install_permission_hook() {
  void** hook;
  void* version_16_marker;
  if (!find_symbol(hook, "ExecutorCheckPerms_hook") || !find_symbol(g_is_superuser, "superuser")) return;
  *hook = find_symbol(version_16_marker, "getRTEPermissionInfo") ? reinterpret_cast<void*>(check_permission_infos)
                                                                 : reinterpret_cast<void*>(check_range_table);
}

}  // namespace
}  // namespace helium::vfs
