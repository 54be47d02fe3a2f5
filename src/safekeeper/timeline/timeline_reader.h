// TimelineReader reads a timeline's WAL from the local disk or the object store. It restores an evicted timeline first
// if necessary.
//
// If a segment is removed from the disk during a read, the reader continues in the store. The caller decides which WAL
// may be read (committed WAL, or that of a given term).
// Calls return kLsnTooOld if the WAL is in neither place, or a disk or store error. The class is not thread safe, so
// each reader needs its own instance.

#pragma once

#include "common/base/bytes.h"
#include "common/base/lsn.h"
#include "common/base/result.h"
#include "safekeeper/timeline/timeline.h"
#include "safekeeper/wal/wal_storage.h"

namespace helium::safekeeper {

class TimelineReader {
 public:
  explicit TimelineReader(Timeline& timeline);
  // Fills `bytes` with WAL from `start`. The caller must have learned before the call, for example from view(), that
  // this range is written.
  Status read(Lsn start, MutableByteView bytes);
  // Releases buffers and open files. The next read reopens them.
  void release_buffers();

 private:
  Status read_in_segment(Lsn start, MutableByteView bytes);
  Status read_local(Lsn start, MutableByteView bytes);
  Status read_from_store(Lsn start, MutableByteView bytes);

  Timeline& timeline_;
  WalReader local_reader_;
  // The last seen value of TimelineWal::files_epoch(). When it changes, segment files may have been replaced, so
  // local_reader_ must reopen its file.
  uint64_t epoch_;
  // Read-ahead buffer for a segment in the store.
  Lsn read_ahead_start_;
  Bytes read_ahead_;
};

}  // namespace helium::safekeeper
