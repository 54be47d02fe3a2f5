#include "compute/vfs/eviction/chunk_folding.h"
#include <algorithm>

namespace helium::vfs {
namespace {

bool fold_chunk(const Arena& arena, const Residues& residues, EntryRef file, uint32_t chunk) {
  Entry& entry = arena.entry(file.index);
  if (arena.cell(entry, chunk * kChunkBlocks) == nullptr) return false;
  const TryResizeLock lock(arena, file);
  if (!lock || arena.cell(entry, chunk * kChunkBlocks) == nullptr) return false;
  BlockSnapshot blocks[kChunkBlocks];
  for (uint32_t i = 0; i < kChunkBlocks; ++i) {
    blocks[i] = arena.read_state(entry, chunk * kChunkBlocks + i);
    if (blocks[i].plan() != ReadPlan::kFetch || residues.find(blocks[i].cell->stamp.load())) return false;
  }
  // Such a chunk was allocated for a fetch, which folding would waste.
  const auto is_untouched = [](const BlockSnapshot& block) { return block.word.state() == BlockState::kUntouched; };
  if (arena.percent_used() < 50 && std::ranges::all_of(blocks, is_untouched)) return false;
  for (uint32_t held = 0; held < kChunkBlocks; ++held) {
    if (blocks[held].compare_and_swap(begin_fill(blocks[held].word))) continue;
    for (uint32_t i = 0; i < held; ++i) blocks[i].cell->word.store(abort_write(blocks[i].word).raw);
    return false;
  }
  arena.fold(entry, chunk);
  return true;
}

}  // namespace

uint32_t fold_chunks(const Arena& arena, const Residues& residues) {
  uint32_t folded = 0;
  for (uint32_t index = 1; index < arena.header().entries_used.load(); ++index) {
    const Arena::KeyedEntry file = arena.keyed_entry(index);
    if (file.key.kind != EntryKind::kRelFile) continue;
    for (uint32_t chunk = 0; chunk < arena.size(file.ref) / kBlockSize / kChunkBlocks; ++chunk)
      folded += fold_chunk(arena, residues, file.ref, chunk);
  }
  return folded;
}

}  // namespace helium::vfs
