#include "compute/agent/standby/recovery_files.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cstdlib>

#include "compute/agent/postgres/data_directory.h"
#include "common/io/durable_file.h"
#include "common/pg/wal/wal_position.h"

namespace helium::agent {
namespace {

// Prepares `pg_wal` for a replay that begins at `redo`. It deletes the segments that hold the checkpoint record that
// the agent generated, and writes the WAL page headers that PostgreSQL validates before it reads the record at `redo`.
Status begin_wal_at(const std::filesystem::path& pg_wal, Lsn redo, const wire::BootstrapReply& bootstrap) {
  const uint64_t synthetic = pg::wal_segment_number(bootstrap.lsn);
  for (const uint64_t segno : {synthetic, synthetic + 1}) {
    const std::filesystem::path segment = pg_wal / pg::wal_segment_name(1, segno);
    if (::unlink(segment.c_str()) != 0 && errno != ENOENT) return fail_errno("remove " + segment.string(), errno);
  }
  return write_wal_segments(pg_wal, pg::build_sparse_pieces(pg::as_record_end(redo), {}, bootstrap.system_identifier,
                                                            static_cast<int>(bootstrap.pg_version)));
}

// Removes the two-phase files of transactions that were prepared after the checkpoint, since replay recreates them.
// Until then they would count against max_prepared_transactions. Also, PostgreSQL 17 and later skip the PREPARE record
// if the file exists, and then treat its subtransactions as aborted.
Status remove_later_prepared(const std::filesystem::path& pg_twophase, const std::set<uint32_t>& xids) {
  std::error_code error;
  for (std::filesystem::directory_iterator it(pg_twophase, error), end; !error && it != end; it.increment(error)) {
    // The file name is the xid in hex. Newer PostgreSQL versions include the epoch, which the cast below drops.
    const uint64_t xid = std::strtoull(it->path().filename().c_str(), nullptr, 16);
    if (!xids.contains(static_cast<uint32_t>(xid))) continue;
    if (::unlink(it->path().c_str()) != 0) return fail_errno("remove " + it->path().string(), errno);
  }
  if (error) return fail_errno("list " + pg_twophase.string(), error.value());
  return {};
}

}  // namespace

Status write_recovery_files(const std::filesystem::path& pgdata, const wire::BootstrapReply& bootstrap,
                            const RecoveryStart& start) {
  const std::filesystem::path control_path = pgdata / "global" / "pg_control";
  HELIUM_ASSIGN(const std::string written, read_text_file(control_path));
  HELIUM_ASSIGN(pg::ControlFile control,
                pg::ControlFile::parse(as_bytes(written), static_cast<int>(bootstrap.pg_version)));
  control.allow_hot_standby(start.limits);
  if (start.checkpoint) {
    control.set_restartpoint(start.checkpoint->record_start, start.checkpoint->content, bootstrap.lsn);
    HELIUM_TRY(begin_wal_at(pgdata / "pg_wal", start.checkpoint->content.redo, bootstrap));
    HELIUM_TRY(remove_later_prepared(pgdata / "pg_twophase", start.prepared_xids));
  }
  HELIUM_ASSIGN(const Fd file, open_file(control_path, O_WRONLY));
  HELIUM_TRY(pwrite_all(file, control.encode(), 0));
  HELIUM_TRY(open_file(pgdata / "standby.signal", O_CREAT | O_WRONLY, 0600));
  // A directory with this name makes `pg_ctl promote` fail at once. It is hidden from PostgreSQL
  // (compute/vfs/preload/read_only.h).
  if (::mkdir((pgdata / "promote").c_str(), 0500) != 0) return fail_errno("create directory 'promote'", errno);
  return {};
}

Status begin_replay_with(const std::filesystem::path& pgdata, const RecoveryStart::Checkpoint& checkpoint,
                         Lsn consistent_lsn, int pg_version) {
  const std::filesystem::path control_path = pgdata / "global" / "pg_control";
  HELIUM_ASSIGN(const Bytes written, read_file(control_path));
  HELIUM_ASSIGN(pg::ControlFile control, pg::ControlFile::parse(written, pg_version));
  control.set_restartpoint(checkpoint.record_start, checkpoint.content, consistent_lsn);
  HELIUM_ASSIGN(const Fd file, open_file(control_path, O_WRONLY));
  HELIUM_TRY(pwrite_all(file, control.encode(), 0));
  return write_wal_segments(pgdata / "pg_wal", pg::build_sparse_pieces(pg::as_record_end(checkpoint.content.redo), {},
                                                                       control.system_identifier(), pg_version));
}

}  // namespace helium::agent
