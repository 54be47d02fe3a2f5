#include "compute/vfs/preload/postgres/base_backup.h"

#include "compute/vfs/preload/read_only.h"
#include "compute/vfs/preload/postgres/wait_event.h"

namespace helium::vfs {

bool is_backup_read() { return is_in_io_wait("BaseBackupRead"); }

void advance_end_of_backup() {
  if (!is_read_only() || !is_backup_read()) return;
  uint64_t (*replayed)(uint32_t*);
  void (*flush)(uint64_t);
  find_symbol(replayed, "GetXLogReplayRecPtr");
  find_symbol(flush, "XLogFlush");
  // In recovery, XLogFlush() writes no WAL. It advances the minimum recovery point, as before the write of a page.
  if (replayed != nullptr && flush != nullptr) flush(replayed(nullptr));
}

}  // namespace helium::vfs
