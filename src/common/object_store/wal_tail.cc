#include "common/object_store/wal_tail.h"

#include <map>

#include "common/pg/constants.h"

namespace helium {
namespace {

// Returns true if the segment needs no chunks, because the store has all of it or it has expired.
Result<bool> is_segment_settled(const WalDir& dir, uint64_t segno) {
  HELIUM_ASSIGN(const bool is_complete, dir.segment(segno).is_complete());
  if (is_complete) return true;
  HELIUM_ASSIGN(const WalHorizon horizon, dir.horizon());
  return segno < pg::wal_segment_number(horizon.lsn);
}

// Removes the chunks that lie inside `uploaded`, and those of settled segments before `last_segno`.
Status remove_superseded_chunks(ObjectStore& store, const WalDir& dir, std::span<const WalRange> chunks,
                                std::optional<WalRange> uploaded, uint64_t last_segno) {
  std::vector<std::string> keys;
  std::map<uint64_t, bool> is_settled;
  for (const WalRange chunk : chunks) {
    const uint64_t segno = pg::wal_segment_number(chunk.start);
    if (segno < last_segno && !is_settled.contains(segno)) {
      HELIUM_ASSIGN(is_settled[segno], is_segment_settled(dir, segno));
    }
    if (is_settled[segno] || (uploaded && *uploaded != chunk && uploaded->contains(chunk)))
      keys.push_back(dir.chunk_key(chunk));
  }
  return keys.empty() ? Status() : store.remove_many(keys);
}

}  // namespace

Result<TailUpload> upload_wal_tail(ObjectStore& store, const WalTail& tail) {
  const WalDir dir(store, tail.id);
  const uint64_t segno = pg::wal_segment_number(tail.range.start);
  const bool is_end_known = tail.range.start < tail.uploaded_lsn && tail.uploaded_lsn < tail.range.end;
  HELIUM_ASSIGN(const std::vector<WalRange> chunks, is_end_known ? std::vector<WalRange>() : dir.list_chunks());
  const std::optional<WalRange> planned =
      is_end_known ? WalRange{tail.uploaded_lsn, tail.range.end} : plan_chunk(chunks, tail.range);
  TailUpload result{planned ? tail.range.end : end_of_chunks(chunks, tail.range.start)};
  if (planned && planned->start == tail.range.start) {
    // A safekeeper that is ahead of this one may have finished the segment and removed its chunks.
    HELIUM_ASSIGN(const bool is_settled, is_segment_settled(dir, segno));
    if (is_settled) return result;
  }
  if (planned) {
    WalChunk chunk{.id = tail.id, .start_lsn = planned->start, .history = tail.history};
    HELIUM_ASSIGN(chunk.wal, tail.read(*planned));
    const Bytes object = encode_chunk(chunk);
    const Status put = store.put(dir.chunk_key(*planned), object, PutMode::kIfAbsent);
    if (!put && put.error().code != ErrorCode::kExists) return fail(put.error());
    result.bytes = put ? object.size() : 0;
  }
  // The WAL is safe whether or not this succeeds, and later calls remove what is left.
  (void)remove_superseded_chunks(store, dir, chunks, planned, segno);
  return result;
}

}  // namespace helium
