#include "compute/vfs/warm_start/cache_manifest.h"

#include <algorithm>

#include "common/base/crc32c.h"

namespace helium::vfs {
namespace {

constexpr std::string_view kManifestMagic = "HLMCACHE";
constexpr uint32_t kManifestVersion = 1;
constexpr size_t kIndexEntryBytes = 28, kChecksumBytes = 4;
constexpr uint32_t kNoFork = UINT32_MAX;
constexpr size_t kSavedForks = 3;  // All forks except the init fork.

auto damaged_manifest() { return fail(ErrorCode::kCorrupt, "the saved cache's manifest is damaged"); }

void append_checksum(ByteWriter& out, size_t start) { out.u32(crc32c(out.view().subspan(start))); }

bool has_valid_checksum(ByteView part) {
  return part.size() >= kChecksumBytes &&
         crc32c(part.first(part.size() - kChecksumBytes)) == load<uint32_t>(part.last(kChecksumBytes).data());
}

void write_body(ByteWriter& out, const SavedRelation& relation) {
  const size_t start = out.size();
  for (size_t fork = 0; fork < kSavedForks; ++fork) out.u32(relation.unlogged_sizes[fork].value_or(kNoFork));
  for (const SavedRun& run : relation.runs) {
    out.u8(static_cast<uint8_t>(run.fork));
    out.u8(run.is_hot);
    for (const uint32_t word : {run.blkno, run.count, run.slot}) out.u32(word);
  }
  append_checksum(out, start);
}

}  // namespace

uint32_t SavedRelation::slots() const {
  uint32_t sum = 0;
  for (const SavedRun& run : runs) sum += run.count;
  return sum;
}

Bytes encode_cache_manifest(const CacheSeal& seal, Lsn unlogged_lsn, const SlotLayout& layout,
                            const std::vector<SavedRelation>& relations) {
  ByteWriter index, bodies, out;
  uint32_t unlogged_slots = 0, unlogged_end = 0;
  for (const SavedRelation& relation : relations) {
    const size_t entry_offset = index.size(), body_offset = bodies.size();
    write_body(bodies, relation);
    for (const uint32_t word : {relation.id.dbnode, relation.id.spcnode, relation.id.relnode}) index.u32(word);
    index.u32(static_cast<uint32_t>(relation.runs.size()));
    index.u64(body_offset);
    append_checksum(index, entry_offset);
    if (!relation.is_unlogged()) continue;
    unlogged_slots += relation.slots();
    for (const SavedRun& run : relation.runs) unlogged_end = std::max(unlogged_end, run.slot + run.count);
  }
  out.raw(as_bytes(kManifestMagic));
  out.u32(kManifestVersion);
  out.u32(static_cast<uint32_t>(relations.size()));
  out.raw(seal.timeline.bytes.data(), seal.timeline.bytes.size());
  out.lsn(seal.lsn);
  out.u64(seal.token);
  out.lsn(unlogged_lsn);
  out.u64(bodies.size());
  for (const uint32_t word : {unlogged_slots, unlogged_end, layout.end, static_cast<uint32_t>(layout.holes.size())})
    out.u32(word);
  for (const auto& [first, count] : layout.holes) out.u32(first), out.u32(count);
  append_checksum(out, 0);
  out.raw(index.view());
  out.raw(bodies.view());
  return out.take();
}

Result<CacheManifest> CacheManifest::parse(ByteView bytes) {
  ByteReader in(bytes);
  if (as_text(in.raw(kManifestMagic.size())) != kManifestMagic) return damaged_manifest();
  if (in.u32() > kManifestVersion)
    return fail(ErrorCode::kUnsupportedVersion, "the saved cache's manifest was written by a newer release");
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
  in.raw(kChecksumBytes);
  if (!has_valid_checksum(bytes.first(bytes.size() - in.remaining()))) return damaged_manifest();
  manifest.index_ = in.raw(head.relations * kIndexEntryBytes);
  manifest.bodies_ = in.raw(bodies_bytes);
  if (!in.done() || head.unlogged_end > head.layout.end) return damaged_manifest();
  return manifest;
}

Result<CacheManifest::IndexEntry> CacheManifest::index_entry(uint32_t index) const {
  constexpr size_t kRunBytes = 14;
  const ByteView part = index_.subspan(index * kIndexEntryBytes, kIndexEntryBytes);
  ByteReader in(part);
  const RelationId id{in.u32(), in.u32(), in.u32()};
  const uint64_t size = 4 * kSavedForks + in.u32() * kRunBytes + kChecksumBytes, at = in.u64();
  if (!has_valid_checksum(part) || at > bodies_.size() || size > bodies_.size() - at) return damaged_manifest();
  return IndexEntry{id, bodies_.subspan(at, size)};
}

Result<std::optional<uint32_t>> CacheManifest::find(const RelationId& id) const {
  for (uint32_t low = 0, high = head_.relations; low < high;) {
    const uint32_t middle = low + (high - low) / 2;
    HELIUM_ASSIGN(const IndexEntry found, index_entry(middle));
    if (found.id == id) return middle;
    if (found.id < id)
      low = middle + 1;
    else
      high = middle;
  }
  return std::nullopt;
}

Result<SavedRelation> CacheManifest::relation(uint32_t index) const {
  HELIUM_ASSIGN(const IndexEntry found, index_entry(index));
  if (!has_valid_checksum(found.body)) return damaged_manifest();
  ByteReader in(found.body);
  SavedRelation saved{found.id};
  for (size_t fork = 0; fork < kSavedForks; ++fork)
    if (const uint32_t size = in.u32(); size != kNoFork) saved.unlogged_sizes[fork] = size;
  while (in.remaining() > kChecksumBytes) {
    const uint8_t fork = in.u8();
    if (fork >= kSavedForks) return damaged_manifest();
    const SavedRun run{static_cast<pg::Fork>(fork), in.u8() != 0, in.u32(), in.u32(), in.u32()};
    const uint32_t blocks = saved.is_unlogged() ? saved.unlogged_sizes[fork].value_or(0) : UINT32_MAX;
    const uint32_t slots = saved.is_unlogged() ? head_.unlogged_end : head_.layout.end;
    if (uint64_t{run.blkno} + run.count > blocks || uint64_t{run.slot} + run.count > slots) return damaged_manifest();
    saved.runs.push_back(run);
  }
  return saved;
}

}  // namespace helium::vfs
