#include "compute/vfs/eviction/scan_eviction.h"

#include "compute/vfs/eviction/evictor.h"

namespace helium::vfs {

// Each block is visited again at doubling distances. It may not have been read yet. A scan that sets hint bits also
// writes its blocks, possibly much later, and they can be evicted only when the write clock has advanced.
void ScanEviction::on_fetched(const Arena::KeyedEntry& file, uint32_t blkno, BlockWord before) {
  constexpr size_t kDistancesRemembered = 64;
  if (before.state() != BlockState::kUntouched ||
      first_blkno(file.key) + arena_.size(file.ref) / kBlockSize < options_.large_blocks)
    return;
  const MutexLock lock(mutex_);
  blocks_.push_front({file.ref, blkno});
  for (size_t distance = options_.distance_blocks; distance < blocks_.size(); distance *= 2)
    try_to_evict(blocks_[distance]);
  if (blocks_.size() > kDistancesRemembered * options_.distance_blocks) blocks_.pop_back();
}

void ScanEviction::try_to_evict(ScannedBlock& block) {
  const BlockSnapshot snapshot = arena_.read_state(arena_.entry(block.file.index), block.blkno);
  if (snapshot.plan() != ReadPlan::kRead || (block.was_evicted && !snapshot.word.written())) return;
  const Arena::KeyedEntry file = arena_.keyed_entry(block.file.index);
  if (file.ref != block.file || snapshot.slot >= arena_.block_slots().capacity()) return;
  if ((arena_.block_slots().heat(snapshot.slot).load(std::memory_order_relaxed) & kHeatMask) == kCold)
    block.was_evicted |= evictor_.evict_after_scan({file, block.blkno, snapshot});
}

}  // namespace helium::vfs
