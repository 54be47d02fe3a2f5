// The part of CacheFiles (cache_files.h) that gives a relation its blocks from the saved cache when the relation
// becomes known.

#include "compute/vfs/cache/cache_files.h"
#include "compute/vfs/shared/file_names.h"

namespace helium::vfs {
namespace {

// Calls visit(file, blkno within the file, slot, heat) for each saved block. `file` is empty if the segment file does
// not exist.
template <typename Visit>
void visit_kept_blocks(const Arena& arena, const KeptRelation& kept, Visit visit) {
  for (const KeptRun& run : kept.runs) {
    EntryRef file;
    for (uint32_t i = 0; i < run.count; ++i) {
      const uint32_t blkno = run.blkno + i;
      if (i == 0 || blkno % kSegmentBlocks == 0) file = arena.find(key_of(kept.id.fork(run.fork), blkno / kSegmentBlocks));
      visit(file, blkno % kSegmentBlocks, run.slot + i, run.is_hot ? kHot : kCold);
    }
  }
}

}  // namespace

// Treats each saved block as a fill whose bytes are already in the slot. So a block is adopted only if it would
// otherwise be fetched from storage.
void CacheFiles::adopt_logged(const KeptRelation& kept) {
  visit_kept_blocks(arena_, kept, [&](EntryRef file, uint32_t blkno, uint32_t slot, Heat heat) {
    const SeenBlock seen = file && !kept.is_unlogged() ? arena_.touch(arena_.entry(file.index), blkno) : SeenBlock();
    const BlockWord mine = begin_fill(seen.word);
    if (seen.cell == nullptr || seen.plan() != ReadPlan::kFetch || !seen.swap_in(mine)) return arena_.block_slots().give(slot);
    arena_.block_slots().assign(slot, {file.index, blkno}, heat);
    seen.cell->slot.store(slot);
    seen.cell->word.store(end_fill(mine).raw);
  });
}

// Adopts all blocks or none, by running the steps that can fail first.
Status CacheFiles::adopt_unlogged(const KeptRelation& kept) {
  for (size_t fork = 0; fork < kept.unlogged_sizes.size(); ++fork) {
    const std::optional<uint32_t> nblocks = kept.unlogged_sizes[fork];
    for (uint32_t segno = 0; nblocks && (segno == 0 || uint64_t{segno} * kSegmentBlocks < *nblocks); ++segno) {
      const EntryKey key = key_of(kept.id.fork(static_cast<pg::Fork>(fork)), segno);
      HELIUM_TRY(make_file(key, 0));
      const EntryRef file = arena_.find(key);
      arena_.entry(file.index).flags.fetch_or(kFlagLocal | kFlagUnlogged);
      arena_.set_size(file, std::min(*nblocks - segno * kSegmentBlocks, kSegmentBlocks) * kBlockSize);
    }
  }
  bool has_cells = true;
  visit_kept_blocks(arena_, kept, [&](EntryRef file, uint32_t blkno, uint32_t, Heat) {
    has_cells = has_cells && arena_.touch_cell(arena_.entry(file.index), blkno) != nullptr;
  });
  if (!has_cells) return fail(ErrorCode::kNoSpace, "the cache's shared memory is full");
  visit_kept_blocks(arena_, kept, [&](EntryRef file, uint32_t blkno, uint32_t slot, Heat heat) {
    const SeenBlock seen = arena_.look(arena_.entry(file.index), blkno);
    arena_.block_slots().assign(slot, {file.index, blkno}, heat);
    seen.cell->slot.store(slot);
    seen.cell->word.store(end_write(begin_write(seen.word, seen.side, pg::PageClass::kBesideItsLog).next).raw);
  });
  return {};
}

Result<bool> CacheFiles::adopt(const EntryKey& relation, bool is_unlogged) {
  bool has_main = !is_unlogged;
  Status taken = kept_.hand_over({relation.dbnode, relation.spcnode, relation.relnode}, [&](const KeptRelation& kept) -> Status {
    if (is_unlogged && kept.is_unlogged()) {
      has_main = true;
      return adopt_unlogged(kept);
    }
    adopt_logged(kept);
    return {};
  });
  // After an error, a logged relation can be fetched from storage. An unlogged one must fail, because otherwise a table
  // could be empty while its index is not.
  if (taken || !is_unlogged) return has_main;
  if (taken.error().code == ErrorCode::kCorrupt) taken.error().hint = "Restart the endpoint. This empties its unlogged tables.";
  return fail(std::move(taken).error());
}

}  // namespace helium::vfs
