#include "pageserver/read/source_times.h"

#include <algorithm>

namespace helium::pageserver {

SourceBatch SourceBatch::committed(Lsn end_lsn, Timestamp limit) const {
  const int64_t last = std::max(times.last + 1, std::min(next_times.last, limit.time_since_epoch().count()));
  return {end_lsn, {commit_lsn.is_valid() ? std::clamp(next_times.first, times.last + 1, last) : last, last}};
}

Bytes encode(const SourceBatch& value) {
  ByteWriter out;
  out.lsn(value.commit_lsn);
  out.u32(value.next_xid);
  for (const int64_t time : {value.times.first, value.times.last, value.next_times.first, value.next_times.last})
    out.u64(static_cast<uint64_t>(time));
  return out.take();
}

Result<SourceBatch> decode_source_batch(ByteView bytes) {
  ByteReader in(bytes);
  SourceBatch value{.commit_lsn = in.lsn(), .next_xid = in.u32()};
  for (int64_t* time : {&value.times.first, &value.times.last, &value.next_times.first, &value.next_times.last})
    *time = static_cast<int64_t>(in.u64());
  if (!in.done()) return fail(ErrorCode::kCorrupt, "the stored times of a source are malformed");
  return value;
}

Result<SourceBatch> source_batch_at(const layer::TimelineStore& store, Lsn lsn) {
  HELIUM_ASSIGN(const auto stored, store.reader().get_latest(layer::Key::source_times(), lsn));
  return stored ? decode_source_batch(stored->bytes) : SourceBatch();
}

}  // namespace helium::pageserver
