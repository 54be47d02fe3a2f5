// A finished WAL segment in the object store has one of two forms, and the readers here accept both.
//
// - A plain segment is PostgreSQL's file, which a store in a directory shares with the safekeeper by a hard link.
// - A compressed segment has a header and one Zstandard frame for each megabyte, so that a part can be read alone.
//
// docs/formats/stored_segment.md describes the format. The functions are thread safe, and treat objects as untrusted.
// They return the store's errors, and kCorrupt or kUnsupportedVersion for an object that cannot be decoded.

#pragma once

#include <string>
#include "common/object_store/object_store.h"

namespace helium {

// At most this many consecutive segments of a timeline are uploaded at once. Plain segments are uploaded in order.
inline constexpr uint64_t kSegmentUploadWindow = 8;

// Compresses a whole segment. The store must have had all segments before `first_pending_segno`, which is at most
// `segno`.
Bytes compress_segment(uint64_t segno, uint64_t first_pending_segno, ByteView segment);
// Returns the whole segment that an object holds. It does not check the records.
Result<Bytes> decode_segment(uint64_t segno, Bytes object);

// Refers to the object `key`, which should hold segment `segno`. The calls block.
struct StoredSegment {
  ObjectStore& store;
  std::string key;
  uint64_t segno;

  Result<Bytes> read_all() const;
  // Fills `to` from `offset` in the segment. The range must not be empty.
  Status read(uint64_t offset, MutableByteView to) const;
  // Returns true if the object is durable and has the right size, and false if it is missing or has another size.
  Result<bool> is_complete() const;
  // Returns the first segment that the store may have lacked when this one was uploaded.
  Result<uint64_t> first_pending_segno() const;
};

}  // namespace helium
