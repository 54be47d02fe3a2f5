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
  // The fetch failed. If the file exists anyway, it is the segment in which the compute started, with zeros in place of
  // the WAL before the start LSN. The error is then ignored, because the reader may not need that part, and a process
  // that decodes WAL rejects the zeros. A walsender would send the zeros to its client, so it gets the error.
  const bool* is_walsender;
  find_symbol(is_walsender, "am_walsender");
  return (is_walsender != nullptr && *is_walsender) || REAL(access)(name, F_OK) != 0 ? error : 0;
}

// If stat() failed with any error other than ENOENT, the archiver would run archive_command although the segment is
// missing. So this function retries instead of returning such an error. After three failures it makes the archiver
// exit, because a shutdown waits for the archiver. Outside a shutdown, the postmaster starts a new archiver.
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
