#include "common/object_store/stored_wal_reader.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/pg/constants.h"

namespace helium {

Result<StoredWalReader> StoredWalReader::open(ObjectStore& store, const TenantTimelineId& id, Lsn from) {
  StoredWalReader reader(store, id, from);
  HELIUM_TRY(reader.refresh());
  return reader;
}

Result<bool> StoredWalReader::refresh() {
  // A listing is not atomic, and has the segments before the chunks. It could therefore miss both a new segment and the
  // chunks that the segment replaces, unless the chunks are also listed before it.
  HELIUM_ASSIGN(const std::vector<WalRange> earlier_chunks, dir_.list_chunks());
  HELIUM_ASSIGN(WalDir::Content content, dir_.list(from_));
  for (const WalRange chunk : earlier_chunks) {
    if (std::ranges::count(content.chunks, chunk) == 0) content.chunks.push_back(chunk);
  }
  HELIUM_ASSIGN(proven_lsn_, dir_.proven_lsn(content));
  return std::exchange(content_, content) != content;
}

Lsn StoredWalReader::stored_lsn() const {
  Lsn end = content_.segments.empty() ? Lsn() : pg::wal_segment_start(*content_.segments.rbegin() + 1);
  for (const WalRange chunk : content_.chunks) end = std::max(end, chunk.end);
  return end;
}

bool StoredWalReader::has_segment_object(Lsn lsn) const {
  return content_.segments.contains(pg::wal_segment_number(lsn));
}

bool StoredWalReader::has_gap_at(Lsn lsn) const {
  return lsn < stored_lsn() && !has_segment_object(lsn) && !find_chunk(content_.chunks, lsn);
}

std::optional<Lsn> StoredWalReader::unfinished_upload_from(Lsn lsn) const {
  while (has_segment_object(lsn = end_of_chunks(content_.chunks, lsn)))
    lsn = pg::wal_segment_start(pg::wal_segment_number(lsn) + 1);
  return proven_lsn_ <= lsn && lsn < stored_lsn() ? std::optional(lsn) : std::nullopt;
}

Error StoredWalReader::object_error(const std::string& key, Error error) const {
  return std::move(error).context(fmt::format("read object '{}' in {}", key, store_.describe()));
}

Result<WalChunk> StoredWalReader::get_chunk(WalRange range) const {
  const std::string key = dir_.chunk_key(range);
  const Result<Bytes> object = store_.get(key);
  Result<WalChunk> chunk = object ? decode_chunk(*object) : fail(object.error());
  if (chunk && (chunk->id != id_ || chunk->range() != range))
    chunk = fail(ErrorCode::kCorrupt, "the WAL chunk does not match its name");
  if (!chunk) return fail(object_error(key, std::move(chunk).error()));
  return chunk;
}

Result<StoredWalReader::Piece> StoredWalReader::read_listed(Lsn lsn) const {
  Piece piece{.key = dir_.segment_key(pg::wal_segment_number(lsn))};
  uint64_t offset = pg::wal_segment_offset(lsn);
  if (has_segment_object(lsn)) {
    Result<Bytes> segment = dir_.segment(pg::wal_segment_number(lsn)).read_all();
    if (!segment) return fail(object_error(piece.key, std::move(segment).error()));
    piece.wal = std::move(*segment);
  } else if (const std::optional<WalRange> range = find_chunk(content_.chunks, lsn)) {
    HELIUM_ASSIGN(WalChunk chunk, get_chunk(*range));
    piece = {dir_.chunk_key(*range), std::move(chunk.wal)};
    offset = lsn - range->start;
  } else {
    return fail(
        ErrorCode::kNotFound,
        fmt::format("the WAL at {} is missing in {}, although there is later WAL up to {}: object '{}' does "
                    "not exist, and no chunk in '{}{}' has that WAL",
                    to_string(lsn), store_.describe(), to_string(stored_lsn()), piece.key, dir_.prefix(), kChunkDir));
  }
  piece.wal.erase(piece.wal.begin(), piece.wal.begin() + static_cast<ptrdiff_t>(offset));
  return piece;
}

Result<std::optional<StoredWalReader::Piece>> StoredWalReader::read(Lsn lsn) {
  if (lsn >= stored_lsn() || (lsn >= proven_lsn_ && has_gap_at(lsn))) return std::nullopt;
  // A safekeeper may have replaced the listed chunks by a larger object, so a missing object is an error only if a new
  // listing shows no change. Later WAL keeps changing the listing while the gap stays, so the attempts are limited.
  constexpr int kAttempts = 5;
  for (int attempt = 1;; ++attempt) {
    Result<Piece> piece = read_listed(lsn);
    if (piece) return std::optional(std::move(*piece));
    if (piece.error().code != ErrorCode::kNotFound) return fail(std::move(piece).error());
    HELIUM_ASSIGN(const bool has_changed, refresh());
    if (!has_changed || attempt == kAttempts) return fail(ErrorCode::kCorrupt, piece.error().message);
  }
}

Result<std::optional<WalChunk>> StoredWalReader::last_chunk_after(Lsn lsn) {
  while (true) {
    const auto last = std::ranges::max_element(content_.chunks, {}, &WalRange::end);
    if (last == content_.chunks.end() || last->end <= lsn) return std::nullopt;
    Result<WalChunk> chunk = get_chunk(*last);
    if (chunk) return std::optional(std::move(*chunk));
    if (chunk.error().code != ErrorCode::kNotFound) return fail(std::move(chunk).error());
    HELIUM_ASSIGN(const bool has_changed, refresh());
    if (!has_changed) return fail(ErrorCode::kCorrupt, chunk.error().message);
  }
}

}  // namespace helium
