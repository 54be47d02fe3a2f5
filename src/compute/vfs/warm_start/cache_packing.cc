#include "compute/vfs/warm_start/cache_packing.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>

#include <algorithm>

#include "common/base/check.h"
#include "common/io/durable_file.h"
#include "compute/vfs/eviction/eviction.h"
#include "compute/vfs/shared/file_names.h"

namespace helium::vfs {
namespace {

// Returns whether storage would return this block unchanged. That is the case if the block could be evicted once all
// transactions have ended and storage has all WAL.
bool is_unchanged_in_storage(const EntryKey& file, BlockWord word) {
  Horizon all_settled;
  all_settled.logged_below = all_settled.settled_below = 1;
  return eviction_verdict(file, false, word, 0, all_settled) == Verdict::kNow;
}

void add_block(std::vector<SavedRun>& runs, const SavedRun& block) {
  if (!runs.empty()) {
    SavedRun& last = runs.back();
    if (block == SavedRun{last.fork, last.is_hot, last.blkno + last.count, 1, last.slot + last.count}) {
      ++last.count;
      return;
    }
  }
  runs.push_back(block);
}

void add_runs(const Arena& arena, const Arena::KeyedEntry& file, bool is_unlogged, std::vector<SavedRun>& runs) {
  for (uint32_t blkno = 0; blkno < arena.size(file.ref) / kBlockSize; ++blkno) {
    const BlockSnapshot snapshot = arena.read_state(arena.entry(file.ref.index), blkno);
    if (snapshot.cell == nullptr) blkno |= kChunkBlocks - 1;
    if (snapshot.plan() != ReadPlan::kRead || !(is_unlogged || is_unchanged_in_storage(file.key, snapshot.word)))
      continue;
    const bool is_hot = (arena.block_slots().heat(snapshot.slot).load() & kHeatMask) >= kHot;
    add_block(runs, {static_cast<pg::Fork>(file.key.sub), is_hot, first_blkno(file.key) + blkno, 1, snapshot.slot});
  }
}

}  // namespace

Result<std::vector<SavedRelation>> relations_to_save(const Arena& arena, const CacheInspector& inspector,
                                                     const SavedCache& adopted) {
  // Start with the relations of the previously saved cache that PostgreSQL has not accessed in this run. They cannot
  // have been changed or dropped, so their blocks are still valid.
  HELIUM_ASSIGN(std::vector<SavedRelation> relations, adopted.remaining_relations());
  std::erase_if(relations,
                [&](const SavedRelation& each) { return inspector.is_known(each.id.fork(pg::Fork::kMain)); });
  std::map<RelationId, SavedRelation> known;
  for (uint32_t index = 1; index < arena.header().entries_used.load(); ++index) {
    const Arena::KeyedEntry file = arena.keyed_entry(index);
    if (file.key.kind != EntryKind::kRelFile || !inspector.is_known(block_file(file.key))) continue;
    const RelationId id{file.key.dbnode, file.key.spcnode, file.key.relnode};
    const auto fork = static_cast<pg::Fork>(file.key.sub);
    const bool is_unlogged = arena.is_unlogged(file.key);
    // Skip init forks and the free space maps of logged relations. Storage truncates a free space map to match the
    // relation size that it knows, so the cached map may differ from storage's.
    if (fork >= pg::Fork::kInit || (fork == pg::Fork::kFsm && !is_unlogged)) continue;
    SavedRelation& relation = known.try_emplace(id, SavedRelation{id}).first->second;
    if (is_unlogged) relation.unlogged_sizes[file.key.sub] = inspector.nblocks(id.fork(fork));
    add_runs(arena, file, is_unlogged, relation.runs);
  }
  for (auto& [id, relation] : known) relations.push_back(std::move(relation));
  std::erase_if(relations, [](const SavedRelation& each) { return each.runs.empty() && !each.is_unlogged(); });
  std::ranges::sort(relations, {}, &SavedRelation::id);
  return relations;
}

SlotLayout pack_slots(std::vector<SavedRelation>& relations, const MoveSlots& move) {
  constexpr uint32_t kSlotsPerMove = 128;
  std::vector<std::pair<SavedRun, SavedRelation*>> runs;
  for (SavedRelation& relation : relations)
    for (const SavedRun& run : std::exchange(relation.runs, {})) runs.emplace_back(run, &relation);
  std::ranges::sort(runs, {}, [](const auto& each) { return each.first.slot; });
  SlotLayout layout;
  for (size_t next = 0; next < runs.size();) {
    const auto& [run, owner] = runs[next];
    auto& [last, last_owner] = runs.back();
    CHECK(run.slot >= layout.end);
    const uint32_t gap = run.slot - layout.end, count = std::min({gap, last.count, kSlotsPerMove});
    if (gap > 0 && move(last.slot + last.count - count, layout.end, count)) {
      last.count -= count;
      last_owner->runs.push_back({last.fork, last.is_hot, last.blkno + last.count, count, layout.end});
      layout.end += count;
      if (last.count == 0) runs.pop_back();
    } else {
      if (gap > 0) layout.holes[layout.end] = gap;
      owner->runs.push_back(run);
      layout.end = run.slot + run.count;
      ++next;
    }
  }
  return layout;
}

Status write_saved_cache(const std::filesystem::path& dir, const CacheSeal& seal, Lsn unlogged_lsn,
                         std::vector<SavedRelation> relations, BlocksFile& blocks, int cache_dir_fd,
                         uint32_t max_moves) {
  const SlotLayout layout = pack_slots(relations, [&](uint32_t from, uint32_t to, uint32_t count) {
    if (count > max_moves) return false;
    max_moves -= count;
    std::byte page[kBlockSize];
    for (uint32_t i = 0; i < count; ++i)
      if (!blocks.read(from + i, page) || !blocks.write(to + i, page)) return false;
    return true;
  });
  HELIUM_TRY(blocks.finish(layout.end, layout.holes));
  HELIUM_TRY(make_dirs(dir));
  if (renameat(cache_dir_fd, kBlocksFileName, AT_FDCWD, (dir / kBlocksFileName).c_str()) != 0)
    return fail_errno("move the cache's blocks file", errno);
  return write_durable(dir / kManifestFileName, encode_cache_manifest(seal, unlogged_lsn, layout, relations));
}

}  // namespace helium::vfs
