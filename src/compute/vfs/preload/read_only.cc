#include "compute/vfs/preload/read_only.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "compute/vfs/preload/process.h"
#include "compute/vfs/preload/postgres/raise_error.h"

namespace helium::vfs {
namespace {

bool g_read_only = false;

__attribute__((constructor)) void read_mode_from_environment() {
  g_read_only = getenv("HELIUM_VFS_READ_ONLY") != nullptr;
  unsetenv("HELIUM_VFS_READ_ONLY");
}

}  // namespace

bool is_read_only() { return g_read_only; }

bool is_hidden(const char* name) {
  return g_read_only && (strcmp(name, "promote") == 0 || strcmp(name, "./promote") == 0);
}

void reject_if_primary_only(const char* name) {
  if (!g_read_only || name == nullptr) return;
  if (is_hidden(name)) {
    raise_error("0A000", "cannot promote a read-only endpoint",
                "Start a primary on the branch with 'helium endpoint create NAME --branch-name BRANCH' and "
                "'helium endpoint start NAME --take-over'. No commit is lost. To continue writing from an earlier "
                "point, create a branch at that point.");
  } else if (strcmp(name, "postgresql.auto.conf.tmp") == 0) {
    raise_error("25006", "cannot execute ALTER SYSTEM on a read-only endpoint",
                "Use 'helium endpoint set NAME -c name=value'.");
  }
}

int sync_received_wal() {
  if (!holds_wal_write_lock()) return 0;
  dprintf(2, "libhelium_vfs: terminating the read-only endpoint because it has left recovery\n");
  g_process.arena.header().fence.store(1);
  die();
}

bool is_before_replay() {
  if (!g_read_only || process_kind() != ProcessKind::kStartup) return false;
  uint64_t (*replayed)(uint32_t*);
  find_symbol(replayed, "GetXLogReplayRecPtr");
  return replayed != nullptr && replayed(nullptr) == 0;
}

}  // namespace helium::vfs
