// SegmentVerifier checks the WAL segments of one timeline. It does no I/O, and is not thread safe.

#pragma once

#include <memory>
#include "common/base/bytes.h"
#include "common/base/lsn.h"
#include "common/base/result.h"

namespace helium {

// Validates the pages and records of segments. Pass the segments in order. To check a record
// that crosses into the first segment, pass the preceding segment to check() first. A new instance knows no earlier
// segments.
class SegmentVerifier {
 public:
  explicit SegmentVerifier(Lsn timeline_start);
  ~SegmentVerifier();
  // Returns kCorrupt, with the position, if the segment is damaged. The last segment may be incomplete.
  Status check(uint64_t segno, ByteView segment);
  // Like check(), for a part of one segment. `start` is the LSN of its first byte, and must be the start of a page.
  Status check_part(Lsn start, ByteView wal);
  // Returns true if the last segment that passed check() is the one before `segno`.
  bool is_positioned_at(uint64_t segno) const;
  // Returns the end of the last verified record. Later bytes are not verified yet, or caused the last error.
  Lsn verified_lsn() const { return verified_lsn_; }

 private:
  const Lsn timeline_start_;
  Lsn verified_lsn_;
  struct State;
  std::unique_ptr<State> state_;
};

}  // namespace helium
