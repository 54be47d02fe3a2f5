// BackupPages decides how the relation pages of an unrecovered base backup are stored.
//
// During a backup, PostgreSQL logs a whole page at its first change. So a page that is torn or newer than the backup's
// start is not needed. It is stored as *unknown*, which is an empty value whose read fails, until the WAL replaces it.
// Not thread safe. Source: PostgreSQL 15 xloginsert.c (XLogRecordAssemble), xlog.c (do_pg_backup_start).

#pragma once

#include <map>
#include <vector>
#include "common/wire/source/import_batch.h"
#include "pageserver/layer/value.h"
#include "pageserver/read/page_reader.h"

namespace helium::pageserver {

class BackupPages {
 public:
  explicit BackupPages(wire::BackupStart backup) : start(std::move(backup)) {}

  // Returns the value to store, which may point into `page`. An empty `page` is one that the backup lacks.
  // Returns kInvalid if too many pages are unknown.
  Result<layer::Put> value_of(const pg::RelTag& rel, uint32_t blkno, ByteView page);

  // Returns kCorrupt if a page that exists at `lsn` is still unknown.
  Status check_none_unknown(const PageReader& reader, Lsn lsn) const;

  const wire::BackupStart start;
  std::map<pg::RelFile, uint64_t> large_files;  // The sizes of the files that were stored as they arrived.

 private:
  std::vector<layer::Key> unknown_;
};

}  // namespace helium::pageserver
