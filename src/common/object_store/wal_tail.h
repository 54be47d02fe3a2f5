// Uploads the committed WAL of a timeline's unfinished last segment as chunks (wal_chunk.h), and removes the chunks
// that are no longer needed.
//
// It needs no state besides the store. Any number of safekeepers may therefore call this at the same time, and a
// failed call is simply repeated. It blocks, and returns the errors of the store and of `read`.

#pragma once

#include <functional>

#include "common/object_store/wal_dir.h"

namespace helium {

struct WalTail {
  TenantTimelineId id;
  // From the start of the last segment, or of the timeline if that is later, to the commit LSN. It may be empty.
  WalRange range;
  TermHistory history;                            // The committed term history up to range.end.
  std::function<Result<Bytes>(WalRange)> read{};  // Returns a part of `range`.
  // Optionally the result of the caller's last upload. If it lies inside `range`, the WAL after it is uploaded without
  // a listing. Such a call merges no chunks and replaces no lost ones, so leave this out every few calls.
  Lsn uploaded_lsn{};
};

struct TailUpload {
  Lsn uploaded_lsn;    // The store has the WAL up to here. It is at least range.end.
  uint64_t bytes = 0;  // The size of the uploaded object, or 0 if none was needed.
};

// The caller must have uploaded all earlier segments first, because a reader treats a gap as lost WAL.
Result<TailUpload> upload_wal_tail(ObjectStore& store, const WalTail& tail);

}  // namespace helium
