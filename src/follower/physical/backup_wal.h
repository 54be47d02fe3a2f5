// BackupWal reads the WAL that a source writes during a base backup, for what the pageserver needs to know of it.
//
// A database that is copied file by file has no images in the WAL. If its template changes afterwards, the backup may
// have the template's later pages, and the copy would inherit them. Such a backup is refused. It does no I/O.

#pragma once

#include <set>
#include "common/pg/wal/wal_stream.h"
#include "common/wire/source/import_batch.h"

namespace helium::follower {

class BackupWal {
 public:
  BackupWal(Lsn start_lsn, int pg_version) : start_lsn_(start_lsn), pg_version_(pg_version) {}

  // Takes each record from `start_lsn` on. Errors: those of decoding it.
  Status add(const pg::WalRecordView& view);

  // Returns nullopt until add() has seen the backup's checkpoint and `end_lsn`. Returns kInvalid if it cannot be used.
  Result<std::optional<wire::BackupEnd>> finish(Lsn end_lsn) const;

 private:
  const Lsn start_lsn_;
  const int pg_version_;
  wire::BackupEnd seen_;
  std::set<uint32_t> templates_;
  Lsn template_changed_at_ = Lsn::max();
};

}  // namespace helium::follower
