#include "common/pg/files/slot_file.h"

#include <fmt/format.h>

#include "common/base/crc32c.h"

namespace helium::pg {
namespace {

constexpr uint32_t kSlotMagic = 0x1051CA1;
constexpr uint32_t kVersionMin = 2, kVersionMax = 5;
constexpr size_t kNameSize = 64;
constexpr size_t kChecksummedFrom = 8;

}  // namespace

Result<SlotFile> decode_slot_file(ByteView bytes) {
  ByteReader reader(bytes);
  const uint32_t magic = reader.u32();
  const uint32_t checksum = reader.u32();
  const uint32_t version = reader.u32();
  const uint32_t length = reader.u32();
  if (reader.failed() || magic != kSlotMagic)
    return fail(ErrorCode::kCorrupt, "replication slot state file has an invalid header");
  if (version < kVersionMin || version > kVersionMax)
    return fail(ErrorCode::kUnsupportedVersion,
                fmt::format("replication slot state file has unsupported version {}", version));
  if (length != reader.remaining() || Crc32c().add(bytes.subspan(kChecksummedFrom)).value() != checksum)
    return fail(ErrorCode::kCorrupt, "replication slot state file has an incorrect length or checksum");
  SlotFile slot;
  const std::string_view name = as_text(reader.raw(kNameSize));
  slot.name = name.substr(0, name.find('\0'));
  slot.dbnode = reader.u32();
  slot.persistent = reader.u32() == 0;
  reader.u64();  // Skip the slot's xmin and catalog_xmin.
  slot.restart_lsn = reader.lsn();
  if (reader.failed()) return fail(ErrorCode::kCorrupt, "replication slot state file is too short");
  return slot;
}

}  // namespace helium::pg
