#include "compute/vfs/preload/postgres/base_backup.h"

#include <string.h>

#include "compute/vfs/preload/read_only.h"
#include "compute/vfs/preload/postgres/wait_event.h"

namespace helium::vfs {

bool is_backup_read() { return is_in_io_wait("BaseBackupRead"); }

void before_backup_of_control_file(const char* name) {
  if (!is_read_only() || name == nullptr || strcmp(name, "global/pg_control") != 0) return;
  const bool* is_walsender;
  uint64_t (*replayed)(uint32_t*);
  void (*flush)(uint64_t);
  find_symbol(is_walsender, "am_walsender");
  find_symbol(replayed, "GetXLogReplayRecPtr");
  find_symbol(flush, "XLogFlush");
  // In recovery, XLogFlush() writes no WAL. It advances the minimum recovery point, as before the write of a page.
  if (is_walsender != nullptr && *is_walsender && replayed != nullptr && flush != nullptr) flush(replayed(nullptr));
}

}  // namespace helium::vfs
