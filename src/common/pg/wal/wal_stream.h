// WalStreamDecoder turns a stream of WAL bytes into complete, CRC-checked records.
//
// The caller feeds bytes in order, starting at a record boundary. The decoder checks and skips page headers, and
// reassembles records that span pages or segments. An XLOG_SWITCH record extends to the end of its segment. A page with
// XLP_FIRST_IS_OVERWRITE_CONTRECORD discards the incomplete record before it.
//
// end_lsn is PostgreSQL's EndRecPtr and is aligned to 8 bytes. If a record ends exactly at the end of a page, end_lsn
// is the start of the next page, before its header. After a switch it is the start of the next segment.
//
// Memory use is bounded by the longest record that it keeps (LongRecords) plus the bytes that were fed. Records of 1
// GiB or more are rejected, as PostgreSQL does (XLogRecordMaxSize). The class is not thread safe. Source: PostgreSQL 15
// xlogreader.c, xlog_internal.h, xlogrecord.h.

#pragma once

#include <memory>
#include <optional>

#include "common/base/bytes.h"
#include "common/base/lsn.h"
#include "common/base/result.h"

namespace helium::pg {

struct WalRecordView {
  Lsn start_lsn;  // The first byte of the record header.
  Lsn end_lsn;    // The LSN after the record and its padding (PostgreSQL's EndRecPtr).
  // The whole record (header and data) as contiguous bytes. Valid until the next call on the decoder, and only while
  // the caller keeps the fed bytes alive.
  ByteView bytes;
};

// What the decoder keeps of a long record (long_record.h). It verifies the checksum of the whole record in any case.
enum class LongRecords {
  kWhole,
  kShortened,  // The result of shorten_record(), or else the whole record.
  kHeaderOnly,
};

class WalStreamDecoder {
 public:
  // `start` is the end of a record (which may be the start of a page) or the start of a record. Pages of a major
  // version other than `pg_version` are rejected. If `pg_version` is 0, the first page determines the version.
  explicit WalStreamDecoder(Lsn start, int pg_version = 0, LongRecords long_records = LongRecords::kWhole);
  ~WalStreamDecoder();
  WalStreamDecoder(WalStreamDecoder&&) noexcept;
  WalStreamDecoder& operator=(WalStreamDecoder&&) noexcept;

  // Supplies the bytes at [fed_lsn(), fed_lsn() + bytes.size()). They are not copied, so the caller must keep them
  // alive until next() returns nullopt or an error.
  void feed(ByteView bytes);

  // Returns the next record, or nullopt if more bytes are needed. Returns kCorrupt if the input is not a valid record
  // (bad length, CRC or page header). The decoder then stops advancing and returns the same error until rewind(). At
  // the end of a file that is still being written (a zero length or a partial record), this error is expected and does
  // not indicate corruption.
  Result<std::optional<WalRecordView>> next();

  // Discards all bytes after record_end_lsn(). The caller must feed from that position again.
  void rewind();

  // Returns the fed bytes after record_end_lsn(), or an empty view if the decoder has already consumed some of them.
  // Valid until the next call.
  ByteView unread_bytes() const;
  // Returns the length of the incomplete long record that the decoder is collecting as a whole, or 0 if there is none.
  // It is known after the first kLongRecordBytes.
  uint32_t long_record_length() const;

  Lsn fed_lsn() const;            // The position after the last byte fed.
  Lsn record_end_lsn() const;     // The end of the last record returned, or `start` if there is none yet.
  Lsn last_record_start() const;  // The start of the last record returned. Invalid if there is none yet.

 private:
  struct Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace helium::pg
