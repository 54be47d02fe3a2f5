// The last records that Helium has. Each connection reads them from the source again, because a server that was
// restored from a disk snapshot has the same identifier and timeline, but other WAL. The function does no I/O of its
// own.

#pragma once

#include <deque>
#include <functional>
#include "common/base/bytes.h"
#include "common/base/lsn.h"
#include "common/base/result.h"

namespace helium::follower {

struct KnownRecord {
  Lsn start;
  uint32_t crc;
};
using WalTail = std::deque<KnownRecord>;

// Returns the records of at least the last 32 kB of a timeline's own WAL, or fewer if no more is retained.
using ReadWal = std::function<Result<Bytes>(Lsn from, Lsn upto)>;
Result<WalTail> read_wal_tail(Lsn timeline_start, Lsn end, int pg_version, const ReadWal& read);

}  // namespace helium::follower
