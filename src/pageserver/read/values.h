// The small values that a timeline stores under its keys (such as sizes, zero ranges and WalPosition) and the layer
// store's metadata.
//
// Integers are little-endian, and docs/formats/keys.md has the byte layouts. The decoders accept untrusted bytes from
// layer files. They return kCorrupt, or kUnsupportedVersion for metadata of a later version. All functions are pure and
// thread safe.

#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "common/base/bytes.h"
#include "common/base/lsn.h"
#include "common/base/result.h"
#include "common/base/timestamp.h"
#include "common/pg/files/control_file.h"
#include "common/wire/term_history.h"

namespace helium::pageserver {

// The value of a rel_size key: the size of an existing fork. A dropped fork has a tombstone.
struct RelSizeValue {
  // Describes a fork that CREATE DATABASE created by file copy from the same fork of another database. Each of its
  // first `nblocks` blocks is read from (spcnode, dbnode) at `lsn` until that block has versions of its own.
  struct CopiedFrom {
    uint32_t spcnode = 0;
    uint32_t dbnode = 0;
    Lsn lsn;
    uint32_t nblocks = 0;
    // When the copy was made. It normally equals `lsn`. It is later if the source was itself a copy and this fork links
    // directly to an earlier source, to keep reads short (copy_chain.h). Versions under this fork's block keys up to
    // this LSN belong to an earlier fork with the same name, and must be ignored.
    Lsn copied_lsn{};
    // Counts copies of copies: 1 for a copy of an original database, 2 for a copy of that copy, and so on. The count
    // restarts at 1 when ingest tries to link directly to an earlier source (copy_chain.h).
    uint32_t copies = 0;
    friend bool operator==(const CopiedFrom&, const CopiedFrom&) = default;
  };
  uint32_t nblocks = 0;
  bool has_zero_ranges = false;  // If true, readers must also check the fork's rel_zero_range keys.
  std::optional<CopiedFrom> copied_from;
  // The end of the last record that created the fork or, for a main fork, truncated it. Invalid if unknown.
  Lsn created_or_truncated_lsn{};
  friend bool operator==(const RelSizeValue&, const RelSizeValue&) = default;
};
Bytes encode(const RelSizeValue& value);
Result<RelSizeValue> decode_rel_size(ByteView bytes);

// The value of a rel_zero_range key, which marks a range of blocks as all zeros. The key has the first block number,
// and `end` is the block number after the last. The blocks are zero at the LSN at which this value is stored,
// regardless of their earlier versions.
struct ZeroRangeValue {
  uint32_t end = 0;
};
Bytes encode(const ZeroRangeValue& value);
Result<ZeroRangeValue> decode_zero_range(ByteView bytes);

// The value of a database's db_dir key, which describes its directory in one tablespace. A tablespace's own db_dir key
// holds a path instead.
enum class DbDirValue : uint8_t {
  kWholeDatabase,  // Has PG_VERSION and a relation map. Stored as an empty value.
  // Has only relation files, because this is not the database's default tablespace. Stored as the single byte 1.
  kRelationsOnly,
};
Bytes encode(DbDirValue value);
bool is_whole_database(ByteView bytes);

// The value of an slru_size key: the number of pages in a segment, from 1 to 32.
struct SlruSizeValue {
  uint32_t npages = 0;
};
Bytes encode(const SlruSizeValue& value);
Result<SlruSizeValue> decode_slru_size(ByteView bytes);

// The value of a repl_origin key: the progress of a replication origin. A dropped origin has a tombstone.
struct ReplOriginValue {
  Lsn remote_lsn;  // The applied position in the origin's WAL.
  // The end of the local WAL record that set `remote_lsn`. It equals the LSN at which this value is written, and is
  // repeated here because image layers do not preserve that LSN.
  Lsn local_lsn;
  friend bool operator==(const ReplOriginValue&, const ReplOriginValue&) = default;
};
Bytes encode(const ReplOriginValue& value);
Result<ReplOriginValue> decode_repl_origin(ByteView bytes);

// The value of an aux_file key: a data directory file, or a piece of one, from a logical message. A removed file has a
// tombstone.
struct AuxFileValue {
  // The end of the WAL record that carried the file. It equals the LSN at which this value is written, and is repeated
  // here because image layers do not preserve that LSN.
  Lsn local_lsn;
  std::string path;
  Bytes content;
  uint64_t offset = 0;     // The piece's offset in the file.
  uint64_t file_size = 0;  // 0 means that `content` is the whole file.
  friend bool operator==(const AuxFileValue&, const AuxFileValue&) = default;
};
Bytes encode(const AuxFileValue& value);
Result<AuxFileValue> decode_aux_file(ByteView bytes);

// The value of the wal_position key: the state that a compute needs to start exactly at the version's LSN (rule 13 in
// docs/internals/invariants.md), and the times associated with that LSN.
struct WalPosition {
  Lsn record_start;  // The start of the record that ends at the version's LSN.
  uint64_t next_full_xid = 0;
  uint32_t next_multi = 0;
  uint64_t next_multi_offset = 0;
  // The time in the commit record that ends at `commit_lsn`, or 0 if it is unknown.
  int64_t time = 0;
  Lsn commit_lsn{};  // The end of the last commit up to the version's LSN. Invalid if none is known.
  // When the pageserver stored this value, by its own clock. It is 0 in a root timeline's first value.
  int64_t arrival = 0;
  friend bool operator==(const WalPosition&, const WalPosition&) = default;
};
// Convert the times in a WalPosition, which are microseconds since 2000-01-01 as in PostgreSQL. Extreme values are
// clamped.
Timestamp from_pg_time(int64_t time);
int64_t to_pg_time(Timestamp time);
Bytes encode(const WalPosition& value);
Result<WalPosition> decode_wal_position(ByteView bytes);

// The state that ingest needs to continue after last_record_lsn.
struct IngestState {
  Lsn last_record_start;
  Lsn last_record_lsn;
  pg::Checkpoint checkpoint;  // The checkpoint counters, such as the next XID, at last_record_lsn.
  // The term history of the WAL up to last_record_lsn. Ingest cannot be undone, so it refuses a WAL stream that
  // disagrees with this history (rule 6 in docs/internals/invariants.md).
  TermHistory history;
  friend bool operator==(const IngestState&, const IngestState&) = default;
};

// The metadata that the pageserver saves in a timeline's layer store.
struct TimelineMetadata {
  int pg_version = 0;
  uint64_t system_identifier = 0;
  // Empty on a branch that was created at an LSN that its ancestor had not ingested, and that has no WAL of its own
  // yet. The state then comes from the WalPosition that the ancestor stores at the branch point.
  std::optional<IngestState> state;
  friend bool operator==(const TimelineMetadata&, const TimelineMetadata&) = default;
};
Bytes encode(const TimelineMetadata& value);
Result<TimelineMetadata> decode_timeline_metadata(ByteView bytes);

}  // namespace helium::pageserver
