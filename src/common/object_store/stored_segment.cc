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
constexpr size_t kSegmentFrames = pg::kWalSegmentSize / kFrameWalBytes;
constexpr uint32_t kSegmentHeaderBytes = 3 * 4 + 2 * 8 + kSegmentFrames * 8 + 4;
static_assert(kSegmentHeaderBytes == 160, "stored since version 1");

struct SegmentHeader {
  uint64_t first_pending_segno = 0;
  std::array<uint64_t, kSegmentFrames + 1> offsets{kSegmentHeaderBytes};  // Of each frame, and of the object's end.
  std::array<uint32_t, kSegmentFrames> checksums{};

  uint64_t object_size() const { return offsets.back(); }
};

Result<SegmentHeader> decode_segment_header(uint64_t segno, ByteView object) {
  ByteReader in(object);
  if (object.size() < kSegmentHeaderBytes)
    return fail(ErrorCode::kCorrupt, fmt::format("the WAL segment has only {} bytes", object.size()));
  if (in.u32() != kSkippableFrameMagic)
    return fail(
        ErrorCode::kCorrupt, "the WAL segment is damaged, or an earlier build of Helium stored it uncompressed",
        "If an earlier build wrote this object store, export the data with that build, and import it into a new cluster.");
  if (crc32c(object.first(kSegmentHeaderBytes - 4)) != load<uint32_t>(&object[kSegmentHeaderBytes - 4]))
    return fail(ErrorCode::kCorrupt, "the header of the WAL segment has a wrong checksum");
  if (in.u32() != kSegmentHeaderBytes - 8 || in.u32() != kStoredSegmentVersion)
    return fail(ErrorCode::kUnsupportedVersion, "the WAL segment was written by a newer version of Helium");
  if (in.u64() != segno) return fail(ErrorCode::kCorrupt, "the WAL segment does not match its name");
  SegmentHeader header{.first_pending_segno = in.u64()};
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
    const size_t size = std::min(to.size(), kFrameWalBytes - skipped);
    if (size == kFrameWalBytes) {
      HELIUM_TRY(decompress_wal_into(frame, to.first(size)));
    } else {
      HELIUM_ASSIGN(const Bytes wal, decompress_wal(frame, kFrameWalBytes));
      std::copy_n(wal.data() + skipped, size, to.data());
    }
    to = to.subspan(size);
    frames = frames.subspan(frame.size());
  }
  return {};
}

}  // namespace

StoredSegmentBuilder::StoredSegmentBuilder(uint64_t segno, uint64_t first_pending_segno)
    : object_(kSegmentHeaderBytes) {
  CHECK(first_pending_segno <= segno);
  header_.u32(kSkippableFrameMagic);
  header_.u32(kSegmentHeaderBytes - 8);
  header_.u32(kStoredSegmentVersion);
  header_.u64(segno);
  header_.u64(first_pending_segno);
}

void StoredSegmentBuilder::add_frame(ByteView frame) {
  header_.u32(static_cast<uint32_t>(frame.size()));
  header_.u32(crc32c(frame));
  // The other frames probably have a similar size. Reserved pages use no memory until they are written.
  if (object_.size() == kSegmentHeaderBytes) object_.reserve(2 * kSegmentFrames * frame.size());
  object_.insert(object_.end(), frame.begin(), frame.end());
}

Bytes StoredSegmentBuilder::finish() {
  header_.u32(crc32c(header_.view()));
  CHECK(header_.view().size() == kSegmentHeaderBytes);
  std::ranges::copy(header_.view(), object_.begin());
  return std::move(object_);
}

Bytes compress_segment(uint64_t segno, uint64_t first_pending_segno, ByteView segment) {
  CHECK(segment.size() == pg::kWalSegmentSize);
  StoredSegmentBuilder builder(segno, first_pending_segno);
  for (size_t i = 0; i < kSegmentFrames; ++i)
    builder.add_frame(compress_wal(segment.subspan(i * kFrameWalBytes, kFrameWalBytes)));
  return builder.finish();
}

Result<Bytes> decode_segment(uint64_t segno, ByteView object) {
  HELIUM_ASSIGN(const SegmentHeader header, decode_segment_header(segno, object));
  if (object.size() != header.object_size())
    return fail(ErrorCode::kCorrupt,
                fmt::format("the WAL segment has {}{} bytes instead of {}",
                            object.size() < header.object_size() ? "only " : "", object.size(), header.object_size()));
  Bytes segment(pg::kWalSegmentSize);
  HELIUM_TRY(decompress_frames(header, object.subspan(kSegmentHeaderBytes), 0, segment));
  return segment;
}

Result<Bytes> StoredSegment::read_all() const {
  HELIUM_ASSIGN(const Bytes object, store.get(key));
  return decode_segment(segno, object);
}

Status StoredSegment::read(uint64_t offset, MutableByteView to) const {
  CHECK(!to.empty());
  CHECK(offset + to.size() <= pg::kWalSegmentSize);
  HELIUM_ASSIGN(const SegmentHeader header, read_segment_header(*this));
  const uint64_t start = header.offsets[offset / kFrameWalBytes];
  Bytes frames(header.offsets[(offset + to.size() - 1) / kFrameWalBytes + 1] - start);
  HELIUM_TRY(store.get_range(key, start, frames));
  return decompress_frames(header, frames, offset, to);
}

Result<bool> StoredSegment::is_complete() const {
  const Result<uint64_t> size = store.size(key);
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
