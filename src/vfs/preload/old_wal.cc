#include "vfs/preload/old_wal.h"

#include <errno.h>
#include <unistd.h>

#include "vfs/preload/process.h"
#include "vfs/preload/real.h"

namespace helium::vfs {
namespace {

int ask_for_segment(MailKind kind, const MappedPath& path) {
  const uint64_t per_log = (uint64_t{1} << 32) / g_process.arena.header().wal_segment_bytes;
  return ask(kind, {}, static_cast<uint32_t>(path.wal_log * per_log + path.segno), Cancel::kAllowed);
}

}  // namespace

int await_wal_to_read(const char* name, const MappedPath& path) {
  const ProcessKind kind = process_kind();
  if (kind == ProcessKind::kStartup || kind == ProcessKind::kCheckpointer) return 0;  // they read this life's alone
  const int error = ask_for_segment(MailKind::kWalToRead, path);
  if (error == 0) return 0;
  // The start's segment has zeros where old WAL belongs, which its reader may not even need. Who decodes refuses them; a
  // walsender would pass them on.
  const bool* is_walsender;
  symbol(is_walsender, "am_walsender");
  return (is_walsender != nullptr && *is_walsender) || REAL(access)(name, F_OK) != 0 ? error : 0;
}

// After any error but ENOENT it would run its command all the same. A stop waits for the archiver, so one that gets nowhere
// ends; a postmaster that runs on starts another.
int await_wal_to_archive(const MappedPath& path) {
  if (process_kind() != ProcessKind::kArchiver) return 0;
  for (int failures = 0;;) {
    const int error = ask_for_segment(MailKind::kWalToArchive, path);
    if (error == 0 || error == ENOENT) return error;
    if (error != EAGAIN && ++failures == 3) {
      void (*end_process)(int);
      symbol(end_process, "proc_exit");
      if (end_process != nullptr) end_process(0);
    }
    usleep(error == EAGAIN ? 20'000 : 900'000);
  }
}

}  // namespace helium::vfs
