#include "compute/vfs/preload/postgres/old_wal.h"

#include <errno.h>
#include <unistd.h>

#include "compute/vfs/preload/process.h"
#include "compute/vfs/preload/real.h"

namespace helium::vfs {
namespace {

int request_segment(MailKind kind, const MappedPath& path) {
  const uint64_t per_log = (uint64_t{1} << 32) / g_process.arena.header().wal_segment_bytes;
  return send_request(kind, {}, static_cast<uint32_t>(path.wal_log * per_log + path.segno), Cancel::kAllowed);
}

}  // namespace

int await_wal_to_read(const char* name, const MappedPath& path) {
  const ProcessKind kind = process_kind();
  // The startup process and the checkpointer read only WAL of the current run, which is already in pg_wal.
  if (kind == ProcessKind::kStartup || kind == ProcessKind::kCheckpointer) return 0;
  const int error = request_segment(MailKind::kWalToRead, path);
  if (error == 0) return 0;
  // The segment in which the compute started has zeros in place of the old WAL, which the reader may not need. So the
  // error is ignored if the file exists, because a process that decodes WAL rejects the zeros. A walsender would send
  // them on, so it gets the error.
  const bool* is_walsender;
  find_symbol(is_walsender, "am_walsender");
  return (is_walsender != nullptr && *is_walsender) || REAL(access)(name, F_OK) != 0 ? error : 0;
}

// After any error other than ENOENT, the archiver would run its command anyway, so this retries instead. A shutdown
// waits for the archiver, so it exits after three failures. A postmaster that keeps running starts a new one.
int await_wal_to_archive(const MappedPath& path) {
  if (process_kind() != ProcessKind::kArchiver) return 0;
  for (int failures = 0;;) {
    const int error = request_segment(MailKind::kWalToArchive, path);
    if (error == 0 || error == ENOENT) return error;
    if (error != EAGAIN && ++failures == 3) {
      void (*end_process)(int);
      find_symbol(end_process, "proc_exit");
      if (end_process != nullptr) end_process(0);
    }
    usleep(error == EAGAIN ? 20'000 : 900'000);
  }
}

}  // namespace helium::vfs
