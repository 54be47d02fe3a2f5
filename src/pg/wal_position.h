// Names of one WAL position. Where a record ends at a page's end, the next one begins behind the next page's header;
// PostgreSQL gives the place between them as the one (pg_current_wal_flush_lsn(), a record's end) or as the other
// (pg_current_wal_insert_lsn(): …018, or …028 where a segment begins, as after each pg_switch_wal()).
// Here positions between records are records' ends. Source: PostgreSQL 15 xlog.c, XLogBytePosToRecPtr and
// XLogBytePosToEndRecPtr. Pure.

#pragma once

#include "pg/constants.h"

namespace helium::pg {

// The end of the record before, if `lsn` is where the first record of a page may begin; else `lsn`. No record ends there
// itself: the part of a record on a page is never empty.
constexpr Lsn as_record_end(Lsn lsn) {
  return wal_page_offset(lsn) == wal_page_header_size(lsn) ? Lsn(lsn.bytes() - wal_page_header_size(lsn)) : lsn;
}

// Where a record of `total_len` bytes that starts at `record_start` ends (aligned), page headers counted in.
constexpr Lsn record_end_of(Lsn record_start, uint32_t total_len) {
  Lsn at = record_start;
  uint64_t left = total_len;
  const uint64_t on_first_page = kWalPageSize - wal_page_offset(at);
  if (left > on_first_page) {
    at = at + on_first_page;
    left -= on_first_page;
    while (true) {
      const uint32_t header = wal_page_header_size(at);
      const uint64_t room = kWalPageSize - header;
      if (left <= room) {
        at = at + header;
        break;
      }
      left -= room;
      at = at + kWalPageSize;
    }
  }
  return Lsn((at.bytes() + left + 7) & ~uint64_t{7});
}

}  // namespace helium::pg
