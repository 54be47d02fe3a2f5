// Reads the beginning of a WAL segment file to find its version, cluster and position, and the start of its first
// record.
//
// Most segments begin in the middle of a record that started in an earlier segment. The functions are pure and treat
// their input as untrusted. docs/formats/wal_segment.md has the specification.
// Source: PostgreSQL 15 xlog_internal.h, xlogreader.c XLogFindNextRecord.

#pragma once

#include "common/base/bytes.h"
#include "common/base/lsn.h"
#include "common/base/result.h"

namespace helium::pg {

struct WalSegmentInfo {
  int pg_version = 0;
  uint32_t pg_timeline = 0;
  uint64_t system_identifier = 0;
  Lsn start_lsn;
};

// Parses the first 40 bytes of a segment. Returns kTruncated if there are fewer, and kCorrupt if they are not a segment
// header or the segment size is unsupported.
Result<WalSegmentInfo> read_segment_info(ByteView segment);

// Returns the start of the first record that begins in `wal`, skipping the remainder of any earlier record. `start` is
// the LSN of the first byte and must be the start of a page. Returns kTruncated if no record begins in `wal`, and
// kCorrupt for an invalid page header.
Result<Lsn> find_first_record(ByteView wal, Lsn start);

}  // namespace helium::pg
