// The value of the key source_times (docs/formats/keys.md). A *batch* is a transaction in which a follower has applied
// commits of its source (common/wire/source/source_times.h). The functions are thread safe.

#pragma once

#include "common/base/timestamp.h"
#include "common/wire/source/source_times.h"
#include "pageserver/layer/store.h"

namespace helium::pageserver {

struct SourceBatch {
  // The last committed batch. Its times are later than those of all earlier batches.
  Lsn commit_lsn{};  // Invalid if there is none.
  wire::SourceTimes times{};
  // The batch whose message has arrived, but not its commit.
  uint32_t next_xid = 0;
  wire::SourceTimes next_times{};

  Timestamp first() const { return Timestamp(std::chrono::microseconds(times.first)); }
  Timestamp last() const { return Timestamp(std::chrono::microseconds(times.last)); }
  // Returns the value after the commit of `next_xid`. Times after `limit` come from a wrong clock, and are lowered.
  SourceBatch committed(Lsn end_lsn, Timestamp limit) const;
};

Bytes encode(const SourceBatch& value);
Result<SourceBatch> decode_source_batch(ByteView bytes);  // Errors: kCorrupt.
// Errors: those of the store's reader.
Result<SourceBatch> source_batch_at(const layer::TimelineStore& store, Lsn lsn);

}  // namespace helium::pageserver
