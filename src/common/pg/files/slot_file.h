// Reads pg_replslot/NAME/state, the persistent state of a replication slot. Only the fields that Helium needs are
// decoded.
//
//   offset  size  field
//        0     4  magic 0x1051CA1
//        4     4  CRC-32C of all following bytes
//        8     4  version: 2 in 14 and 15, 3 in 16, 5 in 17 to 19
//       12     4  number of bytes after this field
//       16    64  name, zero-terminated
//       80     4  database, or 0 for a physical slot
//       84     4  persistency: 0 persistent, 1 ephemeral, 2 temporary
//       88     8  xmin, catalog_xmin
//       96     8  restart_lsn: the slot needs WAL from here on; 0 if it needs none yet, or no longer
//
// Integers are little-endian. Decoding is pure. It returns kCorrupt for a malformed file and kUnsupportedVersion for an
// unknown version. Source: PostgreSQL 14 to 18 slot.c (ReplicationSlotOnDisk), slot.h (ReplicationSlotPersistentData).

#pragma once

#include <string>

#include "common/base/bytes.h"
#include "common/base/lsn.h"
#include "common/base/result.h"

namespace helium::pg {

struct SlotFile {
  std::string name;
  uint32_t dbnode = 0;
  bool persistent = false;  // False for a temporary or ephemeral slot, which does not outlive its session.
  Lsn restart_lsn;

  bool logical() const { return dbnode != 0; }
};
Result<SlotFile> decode_slot_file(ByteView bytes);

}  // namespace helium::pg
