// The safekeeper's control file holds all persistent state of one timeline besides its WAL.
//
// The file is `safekeeper.control` in the timeline's directory. It is little-endian and replaced atomically
// (common/io/durable_file.h):
//
//   offset  size  field
//        0     4  magic "HLSK"
//        4     4  format_version  2 (1 is still read)
//        8     4  payload_size
//       12     4  crc32c over the payload
//       16     …  payload, in the order of the struct below
//
// A list is a u32 count followed by the elements. A string is a u32 size followed by the bytes.
// docs/formats/safekeeper_control_file.md has the full specification and an annotated hex dump. The functions here do
// no I/O. Decoding fails with kTruncated, kCorrupt or kUnsupportedVersion, or with kInvalid for an unsupported
// PostgreSQL version.

#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "common/base/bytes.h"
#include "common/base/ids.h"
#include "common/base/result.h"
#include "safekeeper/consensus/acceptor.h"

namespace helium::safekeeper {

inline constexpr uint32_t kControlMagic = 0x4B534C48;  // "HLSK" in file order
inline constexpr uint32_t kControlFormatVersion = 2;
inline constexpr const char* kControlFileName = "safekeeper.control";

struct ControlFile {
  // These fields never change after the timeline is created.
  uint64_t safekeeper_id = 0;  // The owner of this state. Other safekeepers refuse the file.
  TenantTimelineId id;
  uint32_t pg_version = 0;  // The major version.
  uint64_t system_id = 0;
  AcceptorState acceptor;

  // Crash recovery uses these two LSNs. WAL up to flushed_lsn was complete and synced when the file was written.
  // verify_lsn is the record end, near the start of the last segment, at which recovery starts reading.
  Lsn flushed_lsn;
  Lsn verify_lsn;

  // These fields describe where the WAL is stored.
  Lsn local_start_lsn;         // Earlier WAL is not on the local disk.
  Lsn backup_lsn;              // WAL up to here is in the object store. Invalid if there is none.
  Lsn remote_consistent_lsn;   // The pageserver last reported that it needs no earlier WAL. Invalid if unknown.
  bool evicted = false;        // No segment file is on the disk. The last part of the WAL is in partial_object.
  std::string partial_object;  // Name of the file that holds the unfinished segment, or empty.
  bool clean_close = false;    // No WAL was written after flushed_lsn, so recovery need not read the WAL.

  friend bool operator==(const ControlFile&, const ControlFile&) = default;
};

Bytes encode_control_file(const ControlFile& control);
Result<ControlFile> decode_control_file(ByteView file);

}  // namespace helium::safekeeper
