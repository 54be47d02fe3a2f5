// Builds stored segments for simulations, which never write enough WAL to fill a segment.

#pragma once

#include "common/base/check.h"
#include "common/object_store/stored_segment.h"
#include "common/object_store/wal_chunk.h"
#include "common/pg/constants.h"

namespace helium::sim {

// Returns the object for a segment that has `wal`, of at most kFrameWalBytes, followed by zeros. It is much faster than
// compress_segment(), because it compresses only one frame.
inline Bytes compress_padded_segment(uint64_t segno, ByteView wal) {
  static const Bytes zero_frame = compress_wal(Bytes(kFrameWalBytes));
  CHECK(wal.size() <= kFrameWalBytes);
  Bytes padded(wal.begin(), wal.end());
  padded.resize(kFrameWalBytes);
  StoredSegmentBuilder builder(segno, segno);
  builder.add_frame(compress_wal(padded));
  for (size_t i = 1; i < pg::kWalSegmentSize / kFrameWalBytes; ++i) builder.add_frame(zero_frame);
  return builder.finish();
}

}  // namespace helium::sim
