// Verifies a timeline's WAL by reading every record, and reports the first damaged position.
//
// It checks each segment's long header (version, system identifier, position), every page header, and every record's
// length, CRC and link to the previous record. It also checks that the WAL reaches the position known to be synced, and
// that no WAL follows its end. Up to kMaxUnsyncedBytes after the end may hold anything, because a crash can tear writes
// that were never synced or acknowledged (wal_storage.h). All I/O goes through `read`. Memory use is the longest record
// plus one chunk.

#pragma once

#include <functional>
#include <optional>
#include <string>

#include "common/base/bytes.h"
#include "common/base/lsn.h"
#include "common/base/result.h"
#include "common/pg/wal/wal_stream.h"

namespace helium::safekeeper {

// Fills `bytes` with WAL from `start`. The range never crosses a segment boundary. Returns kLsnTooOld if the segment is
// missing, kTruncated if its file is too short, or a disk error.
using ReadWal = std::function<Status(Lsn start, MutableByteView bytes)>;

struct WalToCheck {
  // Either a record end (the timeline's start) or a segment start. In the second case, the check starts with the first
  // record that begins in that segment.
  Lsn start_lsn;
  Lsn synced_lsn;  // WAL up to here must exist.
  int pg_version = 0;
  uint64_t system_id = 0;
};

struct WalDamage {
  Lsn lsn;                  // Start of the first bad record, or of the segment with a bad header.
  std::string description;  // Description of the damage.
  friend bool operator==(const WalDamage&, const WalDamage&) = default;
};

struct WalCheckResult {
  Lsn first;        // Start of the first record, or of the page header directly before it.
  Lsn end;          // End of the last valid record.
  Lsn last_record;  // Start of the last valid record. Invalid if there is none.
  uint64_t records = 0;
  std::optional<WalDamage> damage;
};

// Checks the WAL, and calls `on_record` for each valid record in order. Of a long record, it gets only the header.
WalCheckResult check_wal(const WalToCheck& wal, const ReadWal& read,
                         const std::function<void(const pg::WalRecordView&)>& on_record = {});

// Distinguishes damage from a torn tail when no valid record begins at `record_end`. Returns a WAL page so far after
// `record_end` that the bytes between must have been synced, which proves damage. Returns nullopt if there is no such
// page, so `record_end` is the true end.
std::optional<Lsn> find_wal_after(Lsn record_end, const ReadWal& read);

// Formats an LSN like "segment 000000010000000000000001 offset 24".
std::string format_wal_location(Lsn lsn);

}  // namespace helium::safekeeper
