// The part of CacheFiles (cache_files.h) that gives a relation its blocks from the saved cache when the relation is
// first looked up in storage.

#include "compute/vfs/cache/cache_files.h"
#include "compute/vfs/shared/file_names.h"

namespace helium::vfs {
namespace {

// Calls visit(file, blkno within the file, slot, heat) for each saved block. `file` is empty if the segment file does
// not exist.
template <typename Visit>
void visit_saved_blocks(const Arena& arena, const SavedRelation& saved, Visit visit) {
  for (const SavedRun& run : saved.runs) {
    EntryRef file;
    for (uint32_t i = 0; i < run.count; ++i) {
      const uint32_t blkno = run.blkno + i;
      if (i == 0 || blkno % kSegmentBlocks == 0)
        file = arena.find(key_of(saved.id.fork(run.fork), blkno / kSegmentBlocks));
      visit(file, blkno % kSegmentBlocks, run.slot + i, run.is_hot ? kHot : kCold);
    }
  }
}

}  // namespace

// Puts the saved blocks of a logged relation into the cache, as if each had just been fetched into its slot. A block is
// adopted only if a read would otherwise fetch it from storage. The slots of the others are freed.
void CacheFiles::adopt_logged(const SavedRelation& saved) {
  visit_saved_blocks(arena_, saved, [&](EntryRef file, uint32_t blkno, uint32_t slot, Heat heat) {
    const BlockSnapshot snapshot =
        file && !saved.is_unlogged() ? arena_.touch_state(arena_.entry(file.index), blkno) : BlockSnapshot();
    const BlockWord filling = begin_fill(snapshot.word);
    if (snapshot.cell == nullptr || snapshot.plan() != ReadPlan::kFetch || !snapshot.compare_and_swap(filling))
      return arena_.block_slots().release(slot);
    arena_.block_slots().assign(slot, {file.index, blkno}, heat);
    snapshot.cell->slot.store(slot);
    snapshot.cell->word.store(end_fill(filling).raw);
  });
}

// Puts the saved blocks of an unlogged relation into the cache. The steps that can fail run first, so that the relation
// gets either all of its blocks or none.
Status CacheFiles::adopt_unlogged(const SavedRelation& saved) {
  for (size_t fork = 0; fork < saved.unlogged_sizes.size(); ++fork) {
    const std::optional<uint32_t> nblocks = saved.unlogged_sizes[fork];
    for (uint32_t segno = 0; nblocks && (segno == 0 || uint64_t{segno} * kSegmentBlocks < *nblocks); ++segno) {
      const EntryKey key = key_of(saved.id.fork(static_cast<pg::Fork>(fork)), segno);
      HELIUM_TRY(make_file(key, 0));
      const EntryRef file = arena_.find(key);
      arena_.entry(file.index).flags.fetch_or(kFlagLocal | kFlagUnlogged);
      arena_.set_size(file, std::min(*nblocks - segno * kSegmentBlocks, kSegmentBlocks) * kBlockSize);
    }
  }
  bool has_cells = true;
  visit_saved_blocks(arena_, saved, [&](EntryRef file, uint32_t blkno, uint32_t, Heat) {
    has_cells = has_cells && arena_.touch_cell(arena_.entry(file.index), blkno) != nullptr;
  });
  if (!has_cells) return fail(ErrorCode::kNoSpace, "the cache's shared memory is full");
  visit_saved_blocks(arena_, saved, [&](EntryRef file, uint32_t blkno, uint32_t slot, Heat heat) {
    const BlockSnapshot snapshot = arena_.read_state(arena_.entry(file.index), blkno);
    arena_.block_slots().assign(slot, {file.index, blkno}, heat);
    snapshot.cell->slot.store(slot);
    snapshot.cell->word.store(
        end_write(begin_write(snapshot.word, snapshot.side, pg::PageClass::kMayDifferFromWal).next).raw);
  });
  return {};
}

Result<bool> CacheFiles::adopt(const EntryKey& relation, bool is_unlogged) {
  bool has_main = !is_unlogged;
  Status status = saved_cache_.transfer_relation({relation.dbnode, relation.spcnode, relation.relnode},
                                                 [&](const SavedRelation& saved) -> Status {
                                                   if (is_unlogged && saved.is_unlogged()) {
                                                     has_main = true;
                                                     return adopt_unlogged(saved);
                                                   }
                                                   adopt_logged(saved);
                                                   return {};
                                                 });
  // If the saved blocks could not be used, a logged relation is simply fetched from storage. For an unlogged relation,
  // return the error. Treating it as empty could leave an empty table with an index that still has entries.
  if (status || !is_unlogged) return has_main;
  if (status.error().code == ErrorCode::kCorrupt)
    status.error().hint = "Restart the endpoint. This empties its unlogged tables.";
  return fail(std::move(status).error());
}

}  // namespace helium::vfs
