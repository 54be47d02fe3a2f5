// Builds the WAL that Helium writes itself, such as page headers and the synthetic shutdown checkpoint that a compute
// starts from. The functions are pure.
// Source: PostgreSQL 15 xlog_internal.h, xlogrecord.h.

#pragma once

#include <vector>

#include "common/base/bytes.h"
#include "common/base/lsn.h"
#include "common/pg/files/control_file.h"
#include "common/pg/rel.h"

namespace helium::pg {

// Returns XLOG_PAGE_MAGIC. CHECKs that pg_version is 14 to 19, so callers must reject other versions first.
uint16_t wal_page_magic(int pg_version);

struct WalPageHeader {
  Lsn page_lsn;  // The start of the page.
  uint64_t system_identifier = 0;
  uint32_t remaining_len = 0;  // xlp_rem_len. A nonzero value sets XLP_FIRST_IS_CONTRECORD.
  int pg_version = 15;
};
// Returns the page header, which has 40 bytes at the start of a segment and 24 bytes elsewhere.
Bytes encode_wal_page_header(const WalPageHeader& header);

// A shutdown checkpoint record that Helium creates itself, so that PostgreSQL can start at LSN `x` without replaying
// any WAL. The record is appended at `x`, which is the end of the last existing record. It includes all WAL bytes in
// [x, end_lsn), with any page headers in that range, and may cross a page or segment boundary.
struct SyntheticCheckpoint {
  // The LSN of the record's first byte. It is the LSN at which the record was appended, or the LSN after the page
  // header if the record was appended at the start of a page.
  Lsn record_start;
  Lsn end_lsn;  // The record's aligned EndRecPtr.
  Bytes wal;    // The WAL bytes from the LSN at which the record was appended up to end_lsn, including page headers.
  Checkpoint checkpoint;  // The checkpoint as written, with redo = record_start.
};
SyntheticCheckpoint build_shutdown_checkpoint(Lsn x, Lsn prev_record_start, Checkpoint checkpoint,
                                              uint64_t system_identifier, int pg_version);

// A byte range to write into a WAL segment file. A compute's local segment files, and a branch's first segment on a
// safekeeper, have no WAL before their start LSN `x` and are mostly zeros. build_sparse_pieces() returns their nonzero
// parts. These are the header of x's segment, the header of x's page (with an xlp_rem_len that makes readers skip to
// x), and `wal` starting at x. `wal` may extend into later segments. The pieces are in ascending order, and none
// crosses a segment boundary.
struct WalPiece {
  Lsn lsn;
  Bytes bytes;
};
std::vector<WalPiece> build_sparse_pieces(Lsn x, ByteView wal, uint64_t system_identifier, int pg_version);

// Like build_sparse_pieces(), but returns a complete 16 MiB file for each segment that `wal` reaches. For tests.
std::vector<Bytes> build_sparse_segments(Lsn x, ByteView wal, uint64_t system_identifier, int pg_version);

// Builds one complete WAL record, which is a header with CRC followed by the main data, without page headers. An
// `origin_id` of 0 means that the record has no replication origin.
Bytes build_record(uint8_t rmgr, uint8_t info, uint32_t xid, Lsn prev, ByteView main_data, uint16_t origin_id = 0);
// Builds an XLOG_SEQ_LOG record, which reinitializes the sequence's page with `tuple`. `tuple` includes the tuple
// header.
Bytes build_sequence_record(const RelTag& sequence, ByteView tuple, Lsn prev);
// Returns the WAL bytes of `record`, including page headers, when it is appended at `at` (the end of the previous
// record). Stores the record's end in `end`.
Bytes lay_out_record(Lsn at, ByteView record, uint64_t system_identifier, int pg_version, Lsn* end);

}  // namespace helium::pg
