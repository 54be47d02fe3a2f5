#include "common/pg/wal/long_record.h"

#include <algorithm>
#include "common/pg/constants.h"
#include "common/pg/wal/wal_record.h"

namespace helium::pg {
namespace {

struct MainDataPlace {
  size_t length_at, offset;  // The offsets of the 32-bit length and of the data in the record.
};

// Skips the headers that decode_record() validates later. Returns nothing if they do not add up to the record's length.
std::optional<MainDataPlace> find_main_data(ByteView head, int pg_version) {
  ByteReader reader(head);
  const uint32_t record_length = reader.u32();
  reader.raw(kWalRecordHeader - 4);
  size_t block_bytes = 0;
  for (uint8_t id; (id = reader.u8()) != /*XLR_BLOCK_ID_DATA_LONG*/ 254;) {
    if (reader.failed()) return std::nullopt;
    if (id >= /*XLR_BLOCK_ID_TOPLEVEL_XID*/ 252) {
      reader.raw(id == 252 ? 4 : /*the replication origin*/ 2);
      continue;
    }
    const uint8_t flags = reader.u8();
    block_bytes += reader.u16();
    if (flags & /*BKPBLOCK_HAS_IMAGE*/ 0x10) {
      block_bytes += reader.u16();
      reader.u16();
      const uint8_t info = reader.u8();
      const bool has_hole = info & 0x01, is_compressed = info & (pg_version <= 14 ? 0x02 : 0x1C);
      if (has_hole && is_compressed) reader.u16();
    }
    reader.raw(flags & /*BKPBLOCK_SAME_REL*/ 0x80 ? 4 : 16);
  }
  const size_t length_at = head.size() - reader.remaining(), offset = length_at + 4 + block_bytes;
  if (offset + reader.u32() != record_length || reader.failed()) return std::nullopt;
  return MainDataPlace{length_at, offset};
}

}  // namespace

std::optional<Bytes> shorten_record(ByteView head, int pg_version) {
  constexpr uint32_t kShortenedMainBytes = 1024, kMessageHeaderBytes = 24;
  const std::optional<MainDataPlace> main = find_main_data(head, pg_version);
  if (!main || head.size() < main->offset + kShortenedMainBytes || head.size() > load<uint32_t>(head.data()))
    return std::nullopt;
  Bytes record(head.data(), head.data() + main->offset + kShortenedMainBytes);
  store(record.data(), static_cast<uint32_t>(record.size()));
  store(&record[main->length_at], kShortenedMainBytes);

  const auto rmgr = load<uint8_t>(&head[17]);
  if (rmgr == static_cast<uint8_t>(Rmgr::kHeap) || rmgr >= kFirstCustomRmgr) return record;
  // xl_logical_message has the database, a flag, and the sizes of prefix and payload. A message without a database
  // comes from the compute and may carry a file.
  std::byte* const message = &record[main->offset];
  if (rmgr != static_cast<uint8_t>(Rmgr::kLogicalMsg) || load<uint32_t>(message) == 0) return std::nullopt;
  const auto prefix_size = std::min<uint64_t>(load<uint64_t>(message + 8), kShortenedMainBytes - kMessageHeaderBytes);
  store(message + 8, prefix_size);
  store(message + 16, uint64_t{kShortenedMainBytes - kMessageHeaderBytes} - prefix_size);
  return record;
}

}  // namespace helium::pg
