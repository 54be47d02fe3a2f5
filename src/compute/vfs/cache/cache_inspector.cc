#include "compute/vfs/cache/cache_inspector.h"

#include <unistd.h>

#include "compute/vfs/shared/file_names.h"

namespace helium::vfs {

std::optional<uint32_t> CacheInspector::blocks_of(EntryRef file) const {
  if (!file || (arena_.entry(file.index).flags.load() & kFlagNamed) == 0) return {};
  const uint32_t blocks = arena_.size(file) / kBlockSize;
  return arena_.is_alive(file) ? std::optional(blocks) : std::nullopt;
}

void CacheInspector::visit_files(const std::function<void(const CachedFile&)>& visit) const {
  const uint32_t used = arena_.header().entries_used.load();
  for (uint32_t index = 1; index < used; ++index) {
    const auto [ref, key] = arena_.named(index);
    const uint32_t flags = arena_.entry(index).flags.load();
    const std::optional<uint32_t> blocks = blocks_of(ref);
    if (!blocks) continue;
    visit({.what = block_file(key),
           .segno = first_blkno(key) / kSegmentBlocks,
           .nblocks = *blocks,
           .first_blkno = first_blkno(key),
           .local = (flags & kFlagLocal) != 0,
           .unlogged = (flags & kFlagUnlogged) != 0});
  }
}

void CacheInspector::visit_blocks(const BlockFile& what, const std::function<void(const CachedBlock&)>& visit) const {
  for (uint32_t segno = 0; segno == 0 || std::holds_alternative<pg::RelTag>(what); ++segno) {
    const EntryRef file = arena_.find(key_of(what, segno));
    const std::optional<uint32_t> blocks = blocks_of(file);
    if (!blocks) return;
    for (uint32_t blkno = 0; blkno < *blocks; ++blkno) {
      const SeenBlock seen = arena_.look(arena_.entry(file.index), blkno);
      if (!arena_.is_alive(file)) return;
      if (seen.cell == nullptr) blkno |= kChunkBlocks - 1;
      else if (seen.word.state() != BlockState::kUntouched)
        visit({segno * kSegmentBlocks + blkno, seen.word.state(), seen.word.written()});
    }
  }
}

bool CacheInspector::is_known(const BlockFile& what) const {
  const auto* rel = std::get_if<pg::RelTag>(&what);
  if (rel == nullptr) return true;
  const EntryKey relation = relation_key(rel->spcnode, rel->dbnode, rel->relnode);
  return (arena_.flags_of(relation) & kFlagResolved) != 0 || arena_.is_database_known(relation);
}

std::optional<uint32_t> CacheInspector::nblocks(const BlockFile& what) const {
  std::optional<uint32_t> total;
  for (uint32_t segno = 0;; ++segno) {
    const std::optional<uint32_t> here = blocks_of(arena_.find(key_of(what, segno)));
    if (!here) return total;
    total = total.value_or(0) + *here;
    if (*here < kSegmentBlocks || std::holds_alternative<pg::SlruSegment>(what)) return total;
  }
}

Result<Bytes> CacheInspector::read_block(const BlockFile& what, uint32_t blkno) const {
  constexpr int kLooksMax = 1000;
  const EntryRef file = arena_.find(key_of(what, blkno / kSegmentBlocks));
  const Entry& entry = arena_.entry(file.index);
  for (int looks = 0; looks < kLooksMax; ++looks, usleep(50)) {
    const uint32_t shape = entry.shape.load();
    const SeenBlock seen = arena_.look(entry, blkno % kSegmentBlocks);
    if (blkno % kSegmentBlocks >= blocks_of(file).value_or(0) || seen.plan() == ReadPlan::kFetch)
      return fail(ErrorCode::kNotFound, "the block is not in the cache");
    if (shape % 2 != 0 || seen.plan() == ReadPlan::kWait) continue;
    Bytes page(kBlockSize);
    if (seen.plan() == ReadPlan::kRead) {
      HELIUM_TRY(file_.read(seen.slot, page));
      if (!still_valid(seen.word, {seen.cell->word.load()})) continue;
    }
    if (entry.shape.load() == shape) return page;
  }
  return fail(ErrorCode::kTimeout, "timed out reading a cached block that is being modified");
}

}  // namespace helium::vfs
