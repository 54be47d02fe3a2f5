#include "common/object_store/stored_segment.h"

#include <fmt/format.h>
#include <algorithm>
#include <array>
#include "common/base/check.h"
#include "common/base/crc32c.h"
#include "common/object_store/wal_chunk.h"
#include "common/pg/constants.h"

namespace helium {
namespace {

constexpr uint32_t kSkippableFrameMagic = 0x184D2A50;  // RFC 8878, section 3.1.2. No WAL page begins with it.
constexpr uint32_t kStoredSegmentVersion = 1;
constexpr size_t kFrameWalBytes = 1 << 20, kSegmentFrames = pg::kWalSegmentSize / kFrameWalBytes;
constexpr uint32_t kSegmentHeaderBytes = 3 * 4 + 2 * 8 + kSegmentFrames * 8 + 4;
static_assert(kSegmentHeaderBytes == 160, "stored since version 1");

struct SegmentHeader {
  bool is_compressed = false;
  uint64_t first_pending_segno = 0;
  std::array<uint64_t, kSegmentFrames + 1> offsets{kSegmentHeaderBytes};  // Of each frame, and of the object's end.
  std::array<uint32_t, kSegmentFrames> checksums{};

  uint64_t object_size() const { return is_compressed ? offsets.back() : pg::kWalSegmentSize; }
};

Result<SegmentHeader> decode_segment_header(uint64_t segno, ByteView object) {
  ByteReader in(object);
  if (object.size() < kSegmentHeaderBytes || in.u32() != kSkippableFrameMagic)
    return SegmentHeader{.first_pending_segno = segno};
  if (crc32c(object.first(kSegmentHeaderBytes - 4)) != load<uint32_t>(&object[kSegmentHeaderBytes - 4]))
    return fail(ErrorCode::kCorrupt, "the header of the WAL segment has a wrong checksum");
  if (in.u32() != kSegmentHeaderBytes - 8 || in.u32() != kStoredSegmentVersion)
    return fail(ErrorCode::kUnsupportedVersion, "the WAL segment was written by a newer version of Helium");
  if (in.u64() != segno) return fail(ErrorCode::kCorrupt, "the WAL segment does not match its name");
  SegmentHeader header{.is_compressed = true, .first_pending_segno = in.u64()};
  for (size_t i = 0; i < kSegmentFrames; ++i) {
    header.offsets[i + 1] = header.offsets[i] + in.u32();
    header.checksums[i] = in.u32();
  }
  if (header.first_pending_segno > segno || header.object_size() > pg::kWalSegmentSize + kFrameWalBytes)
    return fail(ErrorCode::kCorrupt, "the header of the WAL segment is malformed");
  return header;
}

Result<SegmentHeader> read_segment_header(const StoredSegment& segment) {
  std::array<std::byte, kSegmentHeaderBytes> bytes;
  Status read = segment.store.get_range(segment.key, 0, bytes);
  if (!read && read.error().code == ErrorCode::kTruncated) read.error().code = ErrorCode::kCorrupt;
  HELIUM_TRY(read);
  return decode_segment_header(segment.segno, bytes);
}

// Fills `to` from `offset` in the segment. `frames` begins with the frame that contains `offset`.
Status decompress_frames(const SegmentHeader& header, ByteView frames, uint64_t offset, MutableByteView to) {
  for (size_t i = offset / kFrameWalBytes, skipped = offset % kFrameWalBytes; !to.empty(); ++i, skipped = 0) {
    const ByteView frame = frames.first(header.offsets[i + 1] - header.offsets[i]);
    if (crc32c(frame) != header.checksums[i])
      return fail(ErrorCode::kCorrupt, fmt::format("frame {} of the WAL segment has a wrong checksum", i));
    HELIUM_ASSIGN(const Bytes wal, decompress_wal(frame, kFrameWalBytes));
    const size_t size = std::min(to.size(), kFrameWalBytes - skipped);
    std::copy_n(wal.data() + skipped, size, to.data());
    to = to.subspan(size);
    frames = frames.subspan(frame.size());
  }
  return {};
}

}  // namespace

Bytes compress_segment(uint64_t segno, uint64_t first_pending_segno, ByteView segment) {
  CHECK(segment.size() == pg::kWalSegmentSize);
  CHECK(first_pending_segno <= segno);
  ByteWriter header;
  header.u32(kSkippableFrameMagic);
  header.u32(kSegmentHeaderBytes - 8);
  header.u32(kStoredSegmentVersion);
  header.u64(segno);
  header.u64(first_pending_segno);
  Bytes object(kSegmentHeaderBytes);
  object.reserve(pg::kWalSegmentSize + kFrameWalBytes);
  for (size_t i = 0; i < kSegmentFrames; ++i) {
    const Bytes frame = compress_wal(segment.subspan(i * kFrameWalBytes, kFrameWalBytes));
    header.u32(static_cast<uint32_t>(frame.size()));
    header.u32(crc32c(frame));
    object.insert(object.end(), frame.begin(), frame.end());
  }
  header.u32(crc32c(header.view()));
  std::ranges::copy(header.view(), object.begin());
  return object;
}

Result<Bytes> decode_segment(uint64_t segno, Bytes object) {
  HELIUM_ASSIGN(const SegmentHeader header, decode_segment_header(segno, object));
  if (object.size() != header.object_size())
    return fail(ErrorCode::kCorrupt,
                fmt::format("the WAL segment has {}{} bytes instead of {}",
                            object.size() < header.object_size() ? "only " : "", object.size(), header.object_size()));
  if (!header.is_compressed) return object;
  Bytes segment(pg::kWalSegmentSize);
  HELIUM_TRY(decompress_frames(header, ByteView(object).subspan(kSegmentHeaderBytes), 0, segment));
  return segment;
}

Result<Bytes> StoredSegment::read_all() const {
  HELIUM_ASSIGN(Bytes object, store.get(key));
  return decode_segment(segno, std::move(object));
}

Status StoredSegment::read(uint64_t offset, MutableByteView to) const {
  CHECK(!to.empty());
  CHECK(offset + to.size() <= pg::kWalSegmentSize);
  HELIUM_ASSIGN(const SegmentHeader header, read_segment_header(*this));
  if (!header.is_compressed) {
    // A compressed segment with a damaged magic number must not be served as WAL.
    HELIUM_ASSIGN(const uint64_t size, store.size(key));
    if (size != pg::kWalSegmentSize) return fail(ErrorCode::kCorrupt, "the WAL segment has the wrong size");
    return store.get_range(key, offset, to);
  }
  const uint64_t start = header.offsets[offset / kFrameWalBytes];
  Bytes frames(header.offsets[(offset + to.size() - 1) / kFrameWalBytes + 1] - start);
  HELIUM_TRY(store.get_range(key, start, frames));
  return decompress_frames(header, frames, offset, to);
}

Result<bool> StoredSegment::is_complete() const {
  const Result<uint64_t> size = store.size(key);
  if (size == pg::kWalSegmentSize) return true;
  const Result<SegmentHeader> header = size ? read_segment_header(*this) : fail(size.error());
  if (header) return *size == header->object_size();
  if (header.error().code == ErrorCode::kNotFound || header.error().code == ErrorCode::kCorrupt) return false;
  return fail(header.error());
}

Result<uint64_t> StoredSegment::first_pending_segno() const {
  HELIUM_ASSIGN(const SegmentHeader header, read_segment_header(*this));
  return header.first_pending_segno;
}

}  // namespace helium
