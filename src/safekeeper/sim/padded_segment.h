// Builds stored segments for simulations, which never write enough WAL to fill a segment.

#pragma once

#include <algorithm>

#include "common/base/check.h"
#include "common/object_store/stored_segment.h"
#include "common/object_store/wal_chunk.h"
#include "common/pg/constants.h"

namespace helium::sim {

// Returns the object for a segment that has `wal`, followed by zeros. It is much faster than compress_segment(),
// because it compresses only the frames that have WAL.
inline Bytes compress_padded_segment(uint64_t segno, ByteView wal) {
  static const Bytes zero_frame = compress_wal(Bytes(kFrameWalBytes));
  CHECK(wal.size() <= pg::kWalSegmentSize);
  StoredSegmentBuilder builder(segno, segno);
  size_t offset = 0;
  for (; offset < wal.size(); offset += kFrameWalBytes) {
    Bytes frame(wal.data() + offset, wal.data() + std::min(offset + kFrameWalBytes, wal.size()));
    frame.resize(kFrameWalBytes);
    builder.add_frame(compress_wal(frame));
  }
  for (; offset < pg::kWalSegmentSize; offset += kFrameWalBytes) builder.add_frame(zero_frame);
  return builder.finish();
}

}  // namespace helium::sim
