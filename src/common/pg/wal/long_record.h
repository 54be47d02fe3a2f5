// Shortens long WAL records to the part that determines pages.
//
// Ordinary SQL can write records of 1 GB: a logical message, or the change of a row with REPLICA IDENTITY FULL, which
// includes the old row with its TOAST values. Only logical decoding needs that data, and it reads the WAL itself.
// Source: PostgreSQL 15 xlogrecord.h, heapam_xlog.h, message.h.

#pragma once

#include <optional>
#include "common/base/bytes.h"

namespace helium::pg {

// A record is long if it has more bytes than this. The blocks of a record that PostgreSQL writes need at most about
// half of it.
inline constexpr size_t kLongRecordBytes = 1 << 20;

// `head` is the untrusted beginning of a record. Returns a record with the same effect on pages, whose main data is cut
// to 1 kB and whose checksum is not updated. Returns nothing if the whole record is needed.
std::optional<Bytes> shorten_record(ByteView head, int pg_version);

}  // namespace helium::pg
