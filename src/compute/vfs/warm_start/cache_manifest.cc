#include "compute/vfs/warm_start/cache_manifest.h"

#include <algorithm>

#include "common/base/crc32c.h"

namespace helium::vfs {
namespace {

constexpr std::string_view kManifestMagic = "HLMCACHE";
constexpr uint32_t kManifestVersion = 1;
constexpr size_t kPlaceBytes = 28, kSumBytes = 4;
constexpr uint32_t kNoFork = UINT32_MAX;
constexpr size_t kKeptForks = 3;  // All forks except the init fork.

auto damaged_manifest() { return fail(ErrorCode::kCorrupt, "the saved cache's manifest is damaged"); }

void end_part(ByteWriter& out, size_t start) { out.u32(crc32c(out.view().subspan(start))); }

bool is_whole_part(ByteView part) {
  return part.size() >= kSumBytes && crc32c(part.first(part.size() - kSumBytes)) == load<uint32_t>(part.last(kSumBytes).data());
}

void write_body(ByteWriter& out, const KeptRelation& relation) {
  const size_t start = out.size();
  for (size_t fork = 0; fork < kKeptForks; ++fork) out.u32(relation.unlogged_sizes[fork].value_or(kNoFork));
  for (const KeptRun& run : relation.runs) {
    out.u8(static_cast<uint8_t>(run.fork));
    out.u8(run.is_hot);
    for (const uint32_t word : {run.blkno, run.count, run.slot}) out.u32(word);
  }
  end_part(out, start);
}

}  // namespace

uint32_t KeptRelation::slots() const {
  uint32_t sum = 0;
  for (const KeptRun& run : runs) sum += run.count;
  return sum;
}

Bytes encode_cache_manifest(const CacheSeal& seal, Lsn unlogged_lsn, const SlotLayout& layout,
                            const std::vector<KeptRelation>& relations) {
  ByteWriter index, bodies, out;
  uint32_t unlogged_slots = 0, unlogged_end = 0;
  for (const KeptRelation& relation : relations) {
    const size_t place_at = index.size(), body_at = bodies.size();
    write_body(bodies, relation);
    for (const uint32_t word : {relation.id.dbnode, relation.id.spcnode, relation.id.relnode}) index.u32(word);
    index.u32(static_cast<uint32_t>(relation.runs.size()));
    index.u64(body_at);
    end_part(index, place_at);
    if (!relation.is_unlogged()) continue;
    unlogged_slots += relation.slots();
    for (const KeptRun& run : relation.runs) unlogged_end = std::max(unlogged_end, run.slot + run.count);
  }
  out.raw(as_bytes(kManifestMagic));
  out.u32(kManifestVersion);
  out.u32(static_cast<uint32_t>(relations.size()));
  out.raw(seal.timeline.bytes.data(), seal.timeline.bytes.size());
  out.lsn(seal.lsn);
  out.u64(seal.token);
  out.lsn(unlogged_lsn);
  out.u64(bodies.size());
  for (const uint32_t word : {unlogged_slots, unlogged_end, layout.end, static_cast<uint32_t>(layout.holes.size())}) out.u32(word);
  for (const auto& [first, count] : layout.holes) out.u32(first), out.u32(count);
  end_part(out, 0);
  out.raw(index.view());
  out.raw(bodies.view());
  return out.take();
}

Result<CacheManifest> CacheManifest::parse(ByteView bytes) {
  ByteReader in(bytes);
  if (as_text(in.raw(kManifestMagic.size())) != kManifestMagic) return damaged_manifest();
  if (in.u32() > kManifestVersion) return fail(ErrorCode::kTooNew, "the saved cache's manifest was written by a newer release");
  CacheManifest manifest;
  Head& head = manifest.head_;
  head.relations = in.u32();
  head.seal = {{in.array<16>()}, in.lsn(), in.u64()};
  head.unlogged_lsn = in.lsn();
  const uint64_t bodies_bytes = in.u64();
  head.unlogged_slots = in.u32();
  head.unlogged_end = in.u32();
  head.layout.end = in.u32();
  for (uint32_t holes = in.u32(), from = 0; holes > 0; --holes) {
    const uint32_t first = in.u32(), count = in.u32();
    if (first < from || count == 0 || uint64_t{first} + count > head.layout.end) return damaged_manifest();
    head.layout.holes[first] = count;
    from = first + count;
  }
  in.raw(kSumBytes);
  if (!is_whole_part(bytes.first(bytes.size() - in.remaining()))) return damaged_manifest();
  manifest.index_ = in.raw(head.relations * kPlaceBytes);
  manifest.bodies_ = in.raw(bodies_bytes);
  if (!in.done() || head.unlogged_end > head.layout.end) return damaged_manifest();
  return manifest;
}

Result<CacheManifest::Place> CacheManifest::place(uint32_t index) const {
  constexpr size_t kRunBytes = 14;
  const ByteView part = index_.subspan(index * kPlaceBytes, kPlaceBytes);
  ByteReader in(part);
  const RelationId id{in.u32(), in.u32(), in.u32()};
  const uint64_t size = 4 * kKeptForks + in.u32() * kRunBytes + kSumBytes, at = in.u64();
  if (!is_whole_part(part) || at > bodies_.size() || size > bodies_.size() - at) return damaged_manifest();
  return Place{id, bodies_.subspan(at, size)};
}

Result<std::optional<uint32_t>> CacheManifest::find(const RelationId& id) const {
  for (uint32_t low = 0, high = head_.relations; low < high;) {
    const uint32_t middle = low + (high - low) / 2;
    HELIUM_ASSIGN(const Place found, place(middle));
    if (found.id == id) return middle;
    if (found.id < id) low = middle + 1;
    else high = middle;
  }
  return std::nullopt;
}

Result<KeptRelation> CacheManifest::relation(uint32_t index) const {
  HELIUM_ASSIGN(const Place found, place(index));
  if (!is_whole_part(found.body)) return damaged_manifest();
  ByteReader in(found.body);
  KeptRelation kept{found.id};
  for (size_t fork = 0; fork < kKeptForks; ++fork)
    if (const uint32_t size = in.u32(); size != kNoFork) kept.unlogged_sizes[fork] = size;
  while (in.remaining() > kSumBytes) {
    const uint8_t fork = in.u8();
    if (fork >= kKeptForks) return damaged_manifest();
    const KeptRun run{static_cast<pg::Fork>(fork), in.u8() != 0, in.u32(), in.u32(), in.u32()};
    const uint32_t blocks = kept.is_unlogged() ? kept.unlogged_sizes[fork].value_or(0) : UINT32_MAX;
    const uint32_t slots = kept.is_unlogged() ? head_.unlogged_end : head_.layout.end;
    if (uint64_t{run.blkno} + run.count > blocks || uint64_t{run.slot} + run.count > slots) return damaged_manifest();
    kept.runs.push_back(run);
  }
  return kept;
}

}  // namespace helium::vfs
