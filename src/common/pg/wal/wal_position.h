// Converts between the two LSNs that can denote the same WAL position. If a record ends exactly at the end of a page,
// the next record begins after the next page's header. PostgreSQL reports this position either as the end of the first
// record (pg_current_wal_flush_lsn()) or as the start of the second (pg_current_wal_insert_lsn()). The second form ends
// in 018, or in 028 at the start of a segment, for example after pg_switch_wal().
//
// Helium always represents a position between records as a record end. The functions are pure.
// Source: PostgreSQL 15 xlog.c, XLogBytePosToRecPtr and XLogBytePosToEndRecPtr.

#pragma once

#include "common/pg/constants.h"

namespace helium::pg {

// If `lsn` is directly after a page header, returns the start of that page, which is the end of the previous record.
// Otherwise returns `lsn`. This is unambiguous, because a record that continues on a page has at least one byte there
// and cannot end directly after the header.
constexpr Lsn as_record_end(Lsn lsn) {
  return wal_page_offset(lsn) == wal_page_header_size(lsn) ? Lsn(lsn.bytes() - wal_page_header_size(lsn)) : lsn;
}

// Returns the aligned end of a record of `total_len` bytes that starts at `record_start`, accounting for page headers.
constexpr Lsn record_end_of(Lsn record_start, uint32_t total_len) {
  Lsn at = record_start;
  uint64_t left = total_len;
  const uint64_t on_first_page = kWalPageSize - wal_page_offset(at);
  if (left > on_first_page) {
    at = at + on_first_page;
    left -= on_first_page;
    while (true) {
      const uint32_t header = wal_page_header_size(at);
      const uint64_t page_capacity = kWalPageSize - header;
      if (left <= page_capacity) {
        at = at + header;
        break;
      }
      left -= page_capacity;
      at = at + kWalPageSize;
    }
  }
  return Lsn((at.bytes() + left + 7) & ~uint64_t{7});
}

}  // namespace helium::pg
