#include "common/object_store/wal_chunk.h"

#include <fmt/format.h>
#include <zstd.h>

#include <charconv>
#include <memory>
#include <vector>

#include "common/base/check.h"
#include "common/base/crc32c.h"
#include "common/pg/constants.h"

namespace helium {
namespace {

constexpr std::string_view kChunkMagic = "HEWALCHK";
constexpr uint32_t kChunkVersion = 1;
constexpr int kWalCompressionLevel = 1;

bool is_chunk_range(WalRange range) {
  return range.start < range.end &&
         pg::wal_segment_number(range.start) == pg::wal_segment_number(Lsn(range.end.bytes() - 1));
}

}  // namespace

std::string chunk_name(WalRange range) {
  return fmt::format("{:016X}-{:016X}", range.start.bytes(), range.end.bytes());
}

std::optional<WalRange> parse_chunk_name(std::string_view name) {
  if (name.size() != 33) return std::nullopt;
  uint64_t start = 0, end = 0;
  std::from_chars(name.data(), name.data() + 16, start, 16);
  std::from_chars(name.data() + 17, name.data() + name.size(), end, 16);
  const WalRange range{Lsn(start), Lsn(end)};
  return chunk_name(range) == name && is_chunk_range(range) ? std::optional(range) : std::nullopt;
}

Bytes compress_wal(ByteView wal) {
  const size_t capacity = ZSTD_compressBound(wal.size());
  const auto frame = std::make_unique_for_overwrite<std::byte[]>(capacity);  // Most of it is usually never touched.
  const size_t size = ZSTD_compress(frame.get(), capacity, wal.data(), wal.size(), kWalCompressionLevel);
  CHECK(!ZSTD_isError(size));
  return {frame.get(), frame.get() + size};
}

Status decompress_wal_into(ByteView frame, MutableByteView to) {
  if (ZSTD_decompress(to.data(), to.size(), frame.data(), frame.size()) != to.size())
    return fail(ErrorCode::kCorrupt, "the compressed WAL is damaged");
  return {};
}

Result<Bytes> decompress_wal(ByteView frame, size_t size) {
  if (size > pg::kWalSegmentSize || ZSTD_getFrameContentSize(frame.data(), frame.size()) != size)
    return fail(ErrorCode::kCorrupt, "the compressed WAL has a wrong size");
  Bytes wal(size);
  HELIUM_TRY(decompress_wal_into(frame, wal));
  return wal;
}

Bytes encode_chunk(const WalChunk& chunk) {
  CHECK(is_chunk_range(chunk.range()));
  ByteWriter out;
  out.raw(as_bytes(kChunkMagic));
  out.u32(kChunkVersion);
  out.raw(chunk.id.tenant.bytes.data(), chunk.id.tenant.bytes.size());
  out.raw(chunk.id.timeline.bytes.data(), chunk.id.timeline.bytes.size());
  out.lsn(chunk.range().start);
  out.lsn(chunk.range().end);
  out.u32(static_cast<uint32_t>(chunk.history.size()));
  for (const TermSwitch& entry : chunk.history) {
    out.u64(entry.term);
    out.lsn(entry.lsn);
  }
  out.blob(compress_wal(chunk.wal));
  out.u32(crc32c(out.view()));
  return out.take();
}

Result<WalChunk> decode_chunk(ByteView bytes) {
  if (bytes.size() < kChunkMagic.size() + sizeof(uint32_t) || !as_text(bytes).starts_with(kChunkMagic))
    return fail(ErrorCode::kCorrupt, "the object is not a WAL chunk");
  const ByteView content = bytes.first(bytes.size() - sizeof(uint32_t));
  if (crc32c(content) != load<uint32_t>(&bytes[content.size()]))
    return fail(ErrorCode::kCorrupt, "the WAL chunk has a wrong checksum");
  ByteReader in(content.subspan(kChunkMagic.size()));
  if (in.u32() > kChunkVersion)
    return fail(ErrorCode::kUnsupportedVersion, "the WAL chunk was written by a newer version of Helium");
  WalChunk chunk;
  chunk.id.tenant.bytes = in.array<16>();
  chunk.id.timeline.bytes = in.array<16>();
  const WalRange range{in.lsn(), in.lsn()};
  for (uint32_t count = in.u32(); count > 0 && !in.failed(); --count) chunk.history.push_back({in.u64(), in.lsn()});
  const ByteView frame = in.blob();
  if (!in.done() || !is_chunk_range(range)) return fail(ErrorCode::kCorrupt, "the WAL chunk is malformed");
  chunk.start_lsn = range.start;
  HELIUM_ASSIGN(chunk.wal, decompress_wal(frame, range.size()));
  return chunk;
}

std::optional<WalRange> find_chunk(std::span<const WalRange> chunks, Lsn lsn) {
  std::optional<WalRange> best;
  for (const WalRange chunk : chunks) {
    if (chunk.start <= lsn && chunk.end > (best ? best->end : lsn)) best = chunk;
  }
  return best;
}

Lsn end_of_chunks(std::span<const WalRange> chunks, Lsn from) {
  while (const auto chunk = find_chunk(chunks, from)) from = chunk->end;
  return from;
}

std::optional<WalRange> plan_chunk(std::span<const WalRange> chunks, WalRange required) {
  std::vector<WalRange> sequence;  // The chunks that a reader would use, in order.
  Lsn end = required.start;
  while (const auto chunk = find_chunk(chunks, end)) {
    sequence.push_back(*chunk);
    end = chunk->end;
  }
  if (end >= required.end) return std::nullopt;
  if (sequence.size() >= kMaxChunksPerSegment) {
    // Start at the first chunk that is no larger than the WAL after it. A byte is then uploaded again only into a chunk
    // of at least twice the size, so it is uploaded at most a logarithmic number of times.
    for (const WalRange chunk : sequence) {
      if (chunk.size() <= required.end - chunk.end) return WalRange{chunk.start, required.end};
    }
  }
  return WalRange{end, required.end};
}

}  // namespace helium
