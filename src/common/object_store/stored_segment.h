// A finished WAL segment in the object store is compressed. It has a header and one Zstandard frame for each megabyte,
// so that a part can be read alone.
//
// docs/formats/stored_segment.md describes the format. The functions are thread safe, and treat objects as untrusted.
// They return the store's errors, and kCorrupt or kUnsupportedVersion for an object that cannot be decoded.

#pragma once

#include <string>
#include "common/object_store/object_store.h"

namespace helium {

// At most this many consecutive segments of a timeline are uploaded at once.
inline constexpr uint64_t kSegmentUploadWindow = 8;

// The bytes of WAL in each frame.
inline constexpr size_t kFrameWalBytes = 1 << 20;

// Builds the object for a segment frame by frame, so that the uncompressed segment need not be in memory. An instance
// builds one object, and is not thread safe.
class StoredSegmentBuilder {
 public:
  // The store must have had all segments before `first_pending_segno`, which is at most `segno`.
  StoredSegmentBuilder(uint64_t segno, uint64_t first_pending_segno);
  // Appends the result of compress_wal() for the next kFrameWalBytes of the segment.
  void add_frame(ByteView frame);
  // Returns the object. All frames must have been added.
  Bytes finish();

 private:
  ByteWriter header_;
  Bytes object_;
};

// Returns the object for a whole segment. StoredSegmentBuilder describes the arguments.
Bytes compress_segment(uint64_t segno, uint64_t first_pending_segno, ByteView segment);
// Returns the whole segment that an object holds. It does not check the records.
Result<Bytes> decode_segment(uint64_t segno, ByteView object);

// Refers to the object `key`, which should hold segment `segno`. The calls block.
struct StoredSegment {
  ObjectStore& store;
  std::string key;
  uint64_t segno;

  Result<Bytes> read_all() const;
  // Fills `to` from `offset` in the segment. The range must not be empty. Each call decompresses all frames that
  // overlap the range, so a sequential reader should read up to multiples of kFrameWalBytes.
  Status read(uint64_t offset, MutableByteView to) const;
  // Returns true if the object is durable and has the right size, and false if it is missing or has another size.
  Result<bool> is_complete() const;
  // Returns the first segment that the store may have lacked when this one was uploaded.
  Result<uint64_t> first_pending_segno() const;
};

}  // namespace helium
