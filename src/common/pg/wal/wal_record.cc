#include "common/pg/wal/wal_record.h"

#include <fmt/format.h>
#include <lz4.h>
#include <zstd.h>

#include <algorithm>

#include "common/base/check.h"
#include "common/base/pg_version.h"
#include "common/pg/pglz.h"
#include "common/pg/wal/wal_position.h"

namespace helium::pg {
namespace {

// The highest id of a block reference in a WAL record. Higher ids mark the record's other parts, such as its main data
// or its replication origin.
constexpr uint8_t kBlockIdMax = 32;
constexpr uint8_t kIdToplevelXid = 252;
constexpr uint8_t kIdOrigin = 253;
constexpr uint8_t kIdDataLong = 254;
constexpr uint8_t kIdDataShort = 255;

constexpr uint8_t kForkMask = 0x0F;
constexpr uint8_t kHasImage = 0x10;
constexpr uint8_t kHasData = 0x20;
constexpr uint8_t kWillInit = 0x40;
constexpr uint8_t kSameRel = 0x80;

constexpr uint8_t kImageHasHole = 0x01;

[[gnu::cold, gnu::noinline]] std::unexpected<Error> malformed(std::string text) {
  return fail(ErrorCode::kCorrupt, "invalid WAL record: " + std::move(text));
}

// Decodes bimg_info. Bits 1 and 2 changed their meaning in version 15, which added lz4 and zstd.
Status decode_image_info(uint8_t info, int pg_version, BlockImage& image) {
  if (pg_version <= 14) {
    if ((info & ~0x07) != 0) return malformed(fmt::format("page image has unknown flags {:#x}", info));
    image.compression = (info & 0x02) != 0 ? ImageCompression::kPglz : ImageCompression::kNone;
    image.apply = (info & 0x04) != 0;
    return {};
  }
  image.apply = (info & 0x02) != 0;
  switch (info & ~0x03) {
    case 0x00: image.compression = ImageCompression::kNone; break;
    case 0x04: image.compression = ImageCompression::kPglz; break;
    case 0x08: image.compression = ImageCompression::kLz4; break;
    case 0x10: image.compression = ImageCompression::kZstd; break;
    default: return malformed(fmt::format("page image has unknown flags {:#x}", info));
  }
  return {};
}

// Decodes an image's header and stores the image's size in `length`. The image bytes come later in the record.
Status decode_image_header(ByteReader& reader, int pg_version, BlockImage& image, uint16_t& length) {
  length = reader.u16();
  image.hole_offset = reader.u16();
  const uint8_t info = reader.u8();
  const bool has_hole = (info & kImageHasHole) != 0;
  HELIUM_TRY(decode_image_info(info, pg_version, image));
  const bool compressed = image.compression != ImageCompression::kNone;

  if (length == 0 || length > kBlockSize || (compressed && length == kBlockSize)) {
    return malformed(fmt::format("page image has an invalid length of {} bytes", length));
  }
  if (compressed) {
    image.hole_length = has_hole ? reader.u16() : 0;
  } else {
    image.hole_length = static_cast<uint16_t>(kBlockSize - length);
  }
  if (reader.failed()) return malformed("page image header is truncated");
  const bool hole_given = image.hole_offset != 0 && image.hole_length != 0;
  const bool hole_absent = image.hole_offset == 0 && image.hole_length == 0;
  if ((has_hole ? !hole_given : !hole_absent) || image.hole_offset + image.hole_length > static_cast<int>(kBlockSize)) {
    return malformed(fmt::format("page image of {} bytes has an invalid hole of {} bytes at offset {}", length,
                                 image.hole_length, image.hole_offset));
  }
  return {};
}

struct PendingBlock {
  uint16_t image_length;
  uint16_t data_length;
};

Status decode_block_header(ByteReader& reader, uint8_t id, int pg_version, DecodedRecord& record,
                           PendingBlock& pending) {
  if (!record.blocks.empty() && record.blocks.back().id >= id) {
    return malformed(fmt::format("block reference {} is out of order", id));
  }
  BlockRef& block = record.blocks.emplace_back();
  block.id = id;
  const uint8_t fork_flags = reader.u8();
  pending.data_length = reader.u16();
  block.flags = fork_flags & ~kForkMask;
  block.will_init = (fork_flags & kWillInit) != 0;
  block.has_data = (fork_flags & kHasData) != 0;
  if (block.has_data != (pending.data_length > 0)) {
    return malformed(
        fmt::format("HAS_DATA flag of block reference {} does not match its data length {}", id, pending.data_length));
  }
  if ((fork_flags & kHasImage) != 0) {
    HELIUM_TRY(decode_image_header(reader, pg_version, block.image.emplace(), pending.image_length));
  }
  if ((fork_flags & kSameRel) == 0) {
    block.rel.spcnode = reader.u32();
    block.rel.dbnode = reader.u32();
    block.rel.relnode = reader.u32();
  } else if (record.blocks.size() == 1) {
    return malformed(
        fmt::format("block reference {} has the SAME_REL flag, but there is no previous block reference", id));
  } else {
    block.rel = record.blocks.end()[-2].rel;
  }
  if ((fork_flags & kForkMask) >= kForkCount) {
    return malformed(fmt::format("block reference {} has invalid fork number {}", id, fork_flags & kForkMask));
  }
  block.rel.forknum = static_cast<Fork>(fork_flags & kForkMask);
  block.blkno = reader.u32();
  if (block.blkno == UINT32_MAX) return malformed(fmt::format("block reference {} has an invalid block number", id));
  return {};
}

}  // namespace

Result<DecodedRecord> decode_record(ByteView bytes, int pg_version) {
  DecodedRecord record;
  HELIUM_TRY(decode_record(bytes, pg_version, record));
  return record;
}

// The function is flattened because g++ otherwise considers the code after this many checks to be cold, and does not
// inline the field reads.
[[gnu::flatten]] Status decode_record(ByteView bytes, int pg_version, DecodedRecord& record) {
  if (!is_supported_pg_version(pg_version)) {
    return fail(ErrorCode::kInvalid, fmt::format("decode WAL record: PostgreSQL {} is not supported", pg_version));
  }
  ByteReader reader(bytes);
  record.origin_id = 0;
  record.toplevel_xid.reset();
  record.blocks.clear();
  const uint32_t total_len = reader.u32();
  record.xid = reader.u32();
  record.prev_lsn = reader.lsn();
  record.info = reader.u8();
  record.rmgr = reader.u8();
  reader.raw(2 + sizeof(uint32_t));  // Skip the padding and the CRC, which the stream decoder checks.
  if (reader.failed() || total_len != bytes.size()) {
    return malformed(
        fmt::format("header declares a length of {} bytes, but the record has {}", total_len, bytes.size()));
  }

  // pending[i] belongs to record.blocks[i]. An entry stays uninitialized until that block's header is decoded.
  std::array<PendingBlock, kBlockIdMax + 1> pending;
  uint32_t main_length = 0;
  uint64_t declared_size = 0;  // The total payload size that the headers so far have declared.
  while (reader.remaining() > declared_size) {
    const uint8_t id = reader.u8();
    if (id == kIdDataShort || id == kIdDataLong) {
      main_length = id == kIdDataShort ? reader.u8() : reader.u32();
      declared_size += main_length;
      break;  // By PostgreSQL's convention, the header of the main data is the last one in a record.
    }
    if (id == kIdOrigin) {
      record.origin_id = reader.u16();
    } else if (id == kIdToplevelXid) {
      record.toplevel_xid = reader.u32();
    } else if (id <= kBlockIdMax) {
      if (record.blocks.size() == pending.size()) return malformed("too many block references");
      PendingBlock& block = pending[record.blocks.size()] = {};
      HELIUM_TRY(decode_block_header(reader, id, pg_version, record, block));
      declared_size += block.image_length + block.data_length;
    } else {
      return malformed(fmt::format("invalid block reference id {}", id));
    }
    if (reader.failed()) return malformed("headers are truncated");
  }
  if (reader.failed() || reader.remaining() != declared_size) {
    return malformed(
        fmt::format("headers declare {} bytes of data, but {} bytes follow", declared_size, reader.remaining()));
  }

  for (size_t i = 0; i < record.blocks.size(); ++i) {
    BlockRef& block = record.blocks[i];
    if (block.image) block.image->bytes = reader.raw(pending[i].image_length);
    block.data = reader.raw(pending[i].data_length);
  }
  record.main_data = reader.raw(main_length);
  CHECK(reader.done());
  return {};
}

void peek_block_refs(ByteView wal, Lsn at, size_t records,
                     const std::function<void(const RelTag&, uint32_t blkno)>& visit) {
  // The size in bytes of a block reference without a page image: id, flags, data length, relation and block number.
  constexpr size_t kBlockHeaderSize = 20;
  for (Lsn end = at; records > 0; --records) {
    const Lsn start = wal_record_start_after(end);
    const uint64_t offset = start - at;
    if (offset + kWalRecordHeader + kBlockHeaderSize > wal.size()) return;
    const std::byte* block = &wal[offset + kWalRecordHeader];
    // Each record's position depends on the previous record's length, so the CPU cannot prefetch on its own.
    for (const size_t ahead : {1024, 1088}) __builtin_prefetch(&wal[std::min(offset + ahead, wal.size() - 1)]);
    if (load<uint8_t>(block) <= kBlockIdMax && (load<uint8_t>(block + 1) & kHasImage) == 0) {
      const RelTag rel{load<uint32_t>(block + 4), load<uint32_t>(block + 8), load<uint32_t>(block + 12), Fork::kMain};
      visit(rel, load<uint32_t>(block + 16));
    }
    const auto length = load<uint32_t>(&wal[offset]);
    // Stop at an invalid length, and at a long record, which takes so long to process that prefetching gains little.
    if (length < kWalRecordHeader || length > kWalPageSize / 2) return;
    end = record_end_of(start, length);
  }
}

Status restore_image(const BlockImage& image, MutableByteView page) {
  CHECK(page.size() == kBlockSize);
  if (image.hole_offset + image.hole_length > static_cast<int>(kBlockSize))
    return malformed("hole of the page image extends past the end of the page");
  const size_t content_length = kBlockSize - image.hole_length;
  std::array<std::byte, kBlockSize> buffer;
  const MutableByteView target = MutableByteView(buffer).first(content_length);
  ByteView content = image.bytes;
  bool decompressed = true;
  switch (image.compression) {
    case ImageCompression::kNone: break;
    case ImageCompression::kPglz: decompressed = pglz_decompress(image.bytes, target); break;
    case ImageCompression::kLz4:
      decompressed = LZ4_decompress_safe(reinterpret_cast<const char*>(image.bytes.data()),
                                         reinterpret_cast<char*>(target.data()), static_cast<int>(image.bytes.size()),
                                         static_cast<int>(target.size())) == static_cast<int>(target.size());
      break;
    case ImageCompression::kZstd:
      decompressed =
          ZSTD_decompress(target.data(), target.size(), image.bytes.data(), image.bytes.size()) == target.size();
      break;
  }
  if (!decompressed) return malformed("could not decompress the page image");
  if (image.compression != ImageCompression::kNone) content = target;
  if (content.size() != content_length) {
    return malformed(fmt::format("page image has {} bytes, expected {}", content.size(), content_length));
  }
  const auto hole_start = content.begin() + static_cast<ptrdiff_t>(std::min<size_t>(image.hole_offset, content_length));
  const auto hole = std::copy(content.begin(), hole_start, page.begin());
  std::copy(hole_start, content.end(), std::fill_n(hole, image.hole_length, std::byte{0}));
  return {};
}

}  // namespace helium::pg
