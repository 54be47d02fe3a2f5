#include "compute/vfs/cache/cache_inspector.h"

#include <unistd.h>

#include "compute/vfs/shared/file_names.h"

namespace helium::vfs {

std::optional<uint32_t> CacheInspector::block_count(EntryRef file) const {
  if (!file || (arena_.entry(file.index).flags.load() & kFlagHasFile) == 0) return {};
  const uint32_t blocks = arena_.size(file) / kBlockSize;
  return arena_.is_alive(file) ? std::optional(blocks) : std::nullopt;
}

void CacheInspector::visit_files(const std::function<void(const CachedFile&)>& visit) const {
  const uint32_t used = arena_.header().entries_used.load();
  for (uint32_t index = 1; index < used; ++index) {
    const auto [ref, key] = arena_.keyed_entry(index);
    const uint32_t flags = arena_.entry(index).flags.load();
    const std::optional<uint32_t> blocks = block_count(ref);
    if (!blocks) continue;
    visit({.id = block_file(key),
           .segno = first_blkno(key) / kSegmentBlocks,
           .nblocks = *blocks,
           .first_blkno = first_blkno(key),
           .local = (flags & kFlagLocal) != 0,
           .unlogged = (flags & kFlagUnlogged) != 0});
  }
}

void CacheInspector::visit_blocks(const BlockFile& target, const std::function<void(const CachedBlock&)>& visit) const {
  for (uint32_t segno = 0; segno == 0 || std::holds_alternative<pg::RelTag>(target); ++segno) {
    const EntryRef file = arena_.find(key_of(target, segno));
    const std::optional<uint32_t> blocks = block_count(file);
    if (!blocks) return;
    for (uint32_t blkno = 0; blkno < *blocks; ++blkno) {
      const BlockSnapshot snapshot = arena_.read_state(arena_.entry(file.index), blkno);
      if (!arena_.is_alive(file)) return;
      if (snapshot.cell == nullptr)
        blkno |= kChunkBlocks - 1;
      else if (snapshot.word.state() != BlockState::kUntouched)
        visit({segno * kSegmentBlocks + blkno, snapshot.word.state(), snapshot.word.written()});
    }
  }
}

bool CacheInspector::is_known(const BlockFile& target) const {
  const auto* rel = std::get_if<pg::RelTag>(&target);
  if (rel == nullptr) return true;
  const EntryKey relation = relation_key(rel->spcnode, rel->dbnode, rel->relnode);
  return (arena_.flags_of(relation) & kFlagResolved) != 0 || arena_.is_database_known(relation);
}

std::optional<uint32_t> CacheInspector::nblocks(const BlockFile& target) const {
  std::optional<uint32_t> total;
  for (uint32_t segno = 0;; ++segno) {
    const std::optional<uint32_t> segment_blocks = block_count(arena_.find(key_of(target, segno)));
    if (!segment_blocks) return total;
    total = total.value_or(0) + *segment_blocks;
    if (*segment_blocks < kSegmentBlocks || std::holds_alternative<pg::SlruSegment>(target)) return total;
  }
}

Result<Bytes> CacheInspector::read_block(const BlockFile& target, uint32_t blkno) const {
  constexpr int kMaxAttempts = 1000;
  const EntryRef file = arena_.find(key_of(target, blkno / kSegmentBlocks));
  const Entry& entry = arena_.entry(file.index);
  for (int attempts = 0; attempts < kMaxAttempts; ++attempts, usleep(50)) {
    const uint32_t resize_seq = entry.resize_seq.load();
    const BlockSnapshot snapshot = arena_.read_state(entry, blkno % kSegmentBlocks);
    if (blkno % kSegmentBlocks >= block_count(file).value_or(0) || snapshot.plan() == ReadPlan::kFetch)
      return fail(ErrorCode::kNotFound, "the block is not in the cache");
    if (resize_seq % 2 != 0 || snapshot.plan() == ReadPlan::kWait) continue;
    Bytes page(kBlockSize);
    if (snapshot.plan() == ReadPlan::kRead) {
      HELIUM_TRY(file_.read(snapshot.slot, page));
      if (!still_valid(snapshot.word, {snapshot.cell->word.load()})) continue;
    }
    if (entry.resize_seq.load() == resize_seq) return page;
  }
  return fail(ErrorCode::kTimeout, "timed out reading a cached block that is being modified");
}

}  // namespace helium::vfs
