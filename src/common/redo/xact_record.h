// Parsers for the records of the transaction manager (RM_XACT_ID).
//
// All views point into the record's bytes. The parsers are pure, and return kRedo if a record is too short or has a
// different operation.
// Source: PostgreSQL 15 xact.h, xactdesc.c (ParseCommitRecord and related functions). 14 has no dropped statistics.

#pragma once

#include <cstdint>
#include <optional>
#include <string_view>
#include <vector>

#include "common/base/lsn.h"
#include "common/base/result.h"
#include "common/pg/rel.h"
#include "common/pg/wal/wal_record.h"

namespace helium::redo {

// The operation codes of transaction records (xl_info & 0x70).
inline constexpr uint8_t kXactCommit = 0x00;
inline constexpr uint8_t kXactPrepare = 0x10;
inline constexpr uint8_t kXactAbort = 0x20;
inline constexpr uint8_t kXactCommitPrepared = 0x30;
inline constexpr uint8_t kXactAbortPrepared = 0x40;
inline constexpr uint8_t kXactAssignment = 0x50;
inline constexpr uint8_t kXactInvalidations = 0x60;
constexpr uint8_t xact_op(uint8_t info) { return info & 0x70; }

struct DroppedStats {
  uint32_t kind = 0;
  uint32_t dbnode = 0;
  uint64_t objid = 0;
};

// The content of a record that ends a transaction: COMMIT, COMMIT_PREPARED, ABORT or ABORT_PREPARED.
struct XactEnd {
  bool commit = false;
  bool prepared = false;  // True if the transaction was prepared, so that its file in pg_twophase must be removed.
  uint32_t xid = 0;       // The id of the transaction that ends, or 0 if it had none.
  std::vector<uint32_t> subxids;
  // The relations to drop. Each tag names the main fork, but all forks are dropped.
  std::vector<pg::RelTag> dropped_rels;
  std::vector<DroppedStats> dropped_stats;
  int64_t time = 0;  // TimestampTz: microseconds since 2000-01-01
  uint32_t xinfo = 0;
  std::string_view gid;     // The name of a prepared transaction, if the record contains it.
  bool has_origin = false;  // The transaction was replayed from a replication origin.
  uint16_t origin_id = 0;   // Taken from the record header.
  Lsn origin_lsn;           // The origin's replication progress.
  int64_t origin_time = 0;
  // Returns the time to store as the commit timestamp.
  int64_t commit_ts_time() const { return has_origin ? origin_time : time; }
};
Result<XactEnd> parse_xact_end(const pg::DecodedRecord& record, int pg_version);
bool is_xact_end(const pg::DecodedRecord& record);
// Returns the time of a commit or abort without parsing the rest, or nullopt for other records. The pageserver stores
// this time with the record's LSN, so that it can find the LSN for a timestamp.
std::optional<int64_t> xact_end_time(const pg::DecodedRecord& record);

// The content of a PREPARE record. The transaction's file in pg_twophase is `state` followed by its CRC-32C
// (little-endian).
struct XactPrepare {
  uint32_t xid = 0;
  uint32_t dbnode = 0;
  int64_t prepared_at = 0;
  std::vector<uint32_t> subxids;
  std::string_view gid;
  uint16_t origin_id = 0;  // 0 if the transaction has no replication origin.
  Lsn origin_lsn;          // The origin's replication progress.
  ByteView state;          // the record's main data
};
Result<XactPrepare> parse_xact_prepare(const pg::DecodedRecord& record, int pg_version);
// Returns the content of pg_twophase/XID for a PREPARE record: `state` followed by its CRC.
Bytes twophase_file(ByteView state);
// Returns a name like "000002A5" up to version 16, and like "00000000000002A5" from 17 on.
std::string twophase_file_name(uint64_t full_xid, int pg_version);

// The content of an ASSIGNMENT record, which associates subtransactions with their top-level transaction.
struct XactAssignment {
  uint32_t top_xid = 0;
  std::vector<uint32_t> subxids;
};
Result<XactAssignment> parse_xact_assignment(const pg::DecodedRecord& record);

}  // namespace helium::redo
