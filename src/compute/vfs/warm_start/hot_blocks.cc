#include "compute/vfs/warm_start/hot_blocks.h"

#include <bit>

namespace helium::vfs {
namespace {

constexpr uint32_t kHotVersion = 1;
constexpr size_t kHotHeadBytes = 20, kHotForkBytes = 18, kHotChunkBytes = 12;

std::map<uint32_t, uint64_t> chunks_of(const SavedRelation& relation, pg::Fork fork, bool is_hot) {
  std::map<uint32_t, uint64_t> chunks;
  for (const SavedRun& run : relation.runs) {
    if (run.fork != fork || run.is_hot != is_hot) continue;
    for (uint32_t blkno = run.blkno; blkno < run.blkno + run.count; ++blkno)
      chunks.try_emplace(chunks.end(), blkno / 64)->second |= uint64_t{1} << blkno % 64;
  }
  return chunks;
}

}  // namespace

uint64_t HotBlocks::blocks() const {
  uint64_t sum = 0;
  for (const HotFork& fork : forks)
    for (const auto& [chunk, bits] : fork.chunks) sum += static_cast<uint64_t>(std::popcount(bits));
  return sum;
}

HotBlocks choose_hot_blocks(const TimelineId& timeline, const std::vector<SavedRelation>& relations, size_t max_bytes) {
  HotBlocks hot{timeline};
  size_t bytes = kHotHeadBytes;
  for (const bool is_hot : {true, false}) {
    for (const SavedRelation& relation : relations) {
      if (relation.is_unlogged()) continue;
      for (const pg::Fork fork : {pg::Fork::kVm, pg::Fork::kMain}) {
        for (bool is_first = true; const auto& chunk : chunks_of(relation, fork, is_hot)) {
          bytes += kHotChunkBytes + (is_first ? kHotForkBytes : 0);
          if (bytes > max_bytes) return hot;
          if (std::exchange(is_first, false)) hot.forks.push_back({relation.id, fork, is_hot});
          hot.forks.back().chunks.push_back(chunk);
        }
      }
    }
  }
  return hot;
}

Bytes encode_hot_blocks(const HotBlocks& hot) {
  ByteWriter out;
  out.u32(kHotVersion);
  out.raw(hot.timeline.bytes.data(), hot.timeline.bytes.size());
  for (const HotFork& fork : hot.forks) {
    for (const uint32_t word : {fork.id.dbnode, fork.id.spcnode, fork.id.relnode}) out.u32(word);
    out.u8(static_cast<uint8_t>(fork.fork));
    out.u8(fork.is_hot);
    out.u32(static_cast<uint32_t>(fork.chunks.size()));
    for (const auto& [chunk, bits] : fork.chunks) out.u32(chunk), out.u64(bits);
  }
  return out.take();
}

Result<HotBlocks> decode_hot_blocks(ByteView bytes) {
  const auto damaged = [] { return fail(ErrorCode::kCorrupt, "the list of hot blocks is damaged"); };
  ByteReader in(bytes);
  const uint32_t version = in.u32();
  if (version > kHotVersion)
    return fail(ErrorCode::kUnsupportedVersion, "the list of hot blocks was written by a newer release");
  HotBlocks hot{{in.array<16>()}};
  while (in.remaining() > 0) {
    const RelationId id{in.u32(), in.u32(), in.u32()};
    const uint8_t fork = in.u8(), is_hot = in.u8();
    if (fork >= pg::kForkCount || is_hot > 1) return damaged();
    hot.forks.push_back({id, static_cast<pg::Fork>(fork), is_hot != 0});
    for (uint32_t left = in.u32(); left > 0 && !in.failed(); --left) {
      const uint32_t chunk = in.u32();
      if (chunk > UINT32_MAX / 64) return damaged();
      hot.forks.back().chunks.emplace_back(chunk, in.u64());
    }
  }
  if (version != kHotVersion || in.failed()) return damaged();
  return hot;
}

}  // namespace helium::vfs
