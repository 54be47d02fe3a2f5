// Reads and writes pg_logical/replorigin_checkpoint, which records the replay progress of each replication origin.
// PostgreSQL reads it only at startup.
//
//   offset  size  field
//        0     4  magic 0x1257DADE
//        4  16 n  entries: u16 origin id, 6 zero bytes, u64 remote LSN
//           4  CRC-32C of all preceding bytes
//
// Integers are little-endian. The functions are pure. Decoding a malformed file returns kCorrupt.
// Source: PostgreSQL 14 to 18 origin.c (CheckPointReplicationOrigin, ReplicationStateOnDisk).

#pragma once

#include <vector>

#include "common/base/bytes.h"
#include "common/base/lsn.h"
#include "common/base/result.h"

namespace helium::pg {

inline constexpr const char* kOriginFile = "pg_logical/replorigin_checkpoint";

struct OriginProgress {
  uint16_t origin_id = 0;
  Lsn remote_lsn;
  friend bool operator==(const OriginProgress&, const OriginProgress&) = default;
};
Bytes encode_origin_file(const std::vector<OriginProgress>& origins);
Result<std::vector<OriginProgress>> decode_origin_file(ByteView bytes);

}  // namespace helium::pg
