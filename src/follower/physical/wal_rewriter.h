// WalRewriter turns the WAL of a source into that of a Helium timeline. No LSN moves.
//
// Page headers get PostgreSQL timeline 1 and Helium's system identifier. Checkpoints and END_OF_RECOVERY records get
// timeline 1 and a new CRC. It holds at most one incomplete record. It does no I/O, and is not thread safe.
// Source: PostgreSQL 15 xlog_internal.h, xlogrecord.h, pg_control.h.

#pragma once

#include <functional>
#include "common/pg/wal/wal_stream.h"

namespace helium::follower {

// Read the header of a whole record.
inline uint8_t rmgr_of(ByteView record) { return load<uint8_t>(record.data() + 17); }
inline bool is_xlog_record(ByteView record, uint8_t op) {
  return rmgr_of(record) == 0 && (load<uint8_t>(record.data() + 16) & 0xF0) == op;
}
inline Lsn previous_of(ByteView record) { return Lsn(load<uint64_t>(record.data() + 8)); }
inline uint32_t crc_of(ByteView record) { return load<uint32_t>(record.data() + 20); }

class WalRewriter {
 public:
  // `start` is the end of a record.
  WalRewriter(Lsn start, int pg_version, uint64_t system_id)
      : decoder_(start, pg_version), pg_version_(pg_version), system_id_(system_id), buffer_lsn_(start) {}

  // Takes the WAL at fed_lsn(), and calls `visit` with each rewritten record that is now complete. After an error,
  // which is kCorrupt or that of `visit`, the object must not be used.
  using Visitor = std::function<Status(const pg::WalRecordView&)>;
  Status feed(ByteView wal, const Visitor& visit);

  // Returns the rewritten WAL from the end of the last call to record_end_lsn().
  Bytes take_records();

  Lsn fed_lsn() const { return buffer_lsn_ + buffer_.size(); }
  Lsn record_end_lsn() const { return decoder_.record_end_lsn(); }

 private:
  Result<Bytes> rewrite_timelines(const pg::WalRecordView& view);

  pg::WalStreamDecoder decoder_;
  int pg_version_;
  uint64_t system_id_;
  Lsn buffer_lsn_;
  std::string buffer_;
};

}  // namespace helium::follower
