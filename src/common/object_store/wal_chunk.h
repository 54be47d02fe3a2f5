// A chunk is an object with a range of committed WAL from a segment that is not finished yet. Safekeepers upload chunks
// so that the object store has recent commits, without uploading the same bytes again and again.
//
// Committed WAL never changes, so chunks of different safekeepers may overlap freely. A chunk is removed only when a
// larger chunk or the whole segment contains it. docs/formats/wal_chunk.md describes the format. The functions are
// pure, and the decoders treat their input as untrusted.

#pragma once

#include <compare>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "common/base/bytes.h"
#include "common/base/ids.h"
#include "common/base/lsn.h"
#include "common/base/result.h"
#include "common/wire/term_history.h"

namespace helium {

inline constexpr std::string_view kChunkDir = "tail/";  // The prefix of chunks among a timeline's WAL objects.

// The WAL from `start` up to, but not including, `end`. The range of a chunk is not empty and lies in one segment.
struct WalRange {
  Lsn start, end;

  uint64_t size() const { return end - start; }
  bool contains(WalRange other) const { return start <= other.start && other.end <= end; }
  friend auto operator<=>(const WalRange&, const WalRange&) = default;
};
// These functions format and parse a chunk's name without its prefix. The parser returns nullopt for a malformed name.
std::string chunk_name(WalRange range);
std::optional<WalRange> parse_chunk_name(std::string_view name);

struct WalChunk {
  TenantTimelineId id;
  Lsn start_lsn;
  TermHistory history;  // The committed term history up to the end of the chunk.
  Bytes wal;

  WalRange range() const { return {start_lsn, start_lsn + wal.size()}; }
  friend bool operator==(const WalChunk&, const WalChunk&) = default;
};
Bytes encode_chunk(const WalChunk& chunk);
Result<WalChunk> decode_chunk(ByteView bytes);  // Returns kCorrupt or kUnsupportedVersion.

// These functions convert up to one segment of WAL to and from a Zstandard frame. decompress_wal() returns kCorrupt
// unless the frame holds exactly `size` bytes.
Bytes compress_wal(ByteView wal);
Result<Bytes> decompress_wal(ByteView frame, size_t size);
// Like decompress_wal(), but fills the caller's buffer, whose content is undefined after an error.
Status decompress_wal_into(ByteView frame, MutableByteView to);

// Returns the chunk that contains the byte at `lsn` and reaches furthest, if there is one.
std::optional<WalRange> find_chunk(std::span<const WalRange> chunks, Lsn lsn);
// Returns the LSN up to which `chunks` hold all WAL from `from` on.
Lsn end_of_chunks(std::span<const WalRange> chunks, Lsn from);

// A reader needs at most this many chunks for one segment.
inline constexpr size_t kMaxChunksPerSegment = 32;
// Returns the chunk to upload so that the store holds all of `required`, or nullopt if `chunks` already do. Normally
// that is only the missing WAL. At kMaxChunksPerSegment it also includes the latest small chunks, which it replaces.
std::optional<WalRange> plan_chunk(std::span<const WalRange> chunks, WalRange required);

}  // namespace helium
