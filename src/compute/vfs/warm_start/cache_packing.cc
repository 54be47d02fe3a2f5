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

// Storage has a block if the block would be evictable once all writes are settled.
bool is_as_stored(const EntryKey& file, BlockWord word) {
  Horizon all_settled;
  all_settled.logged_below = all_settled.settled_below = 1;
  return judge(file, false, word, 0, all_settled) == Verdict::kNow;
}

void add_block(std::vector<KeptRun>& runs, const KeptRun& block) {
  if (!runs.empty()) {
    KeptRun& last = runs.back();
    if (block == KeptRun{last.fork, last.is_hot, last.blkno + last.count, 1, last.slot + last.count}) {
      ++last.count;
      return;
    }
  }
  runs.push_back(block);
}

void add_runs(const Arena& arena, const Arena::Named& file, bool is_unlogged, std::vector<KeptRun>& runs) {
  for (uint32_t blkno = 0; blkno < arena.size(file.ref) / kBlockSize; ++blkno) {
    const SeenBlock seen = arena.look(arena.entry(file.ref.index), blkno);
    if (seen.cell == nullptr) blkno |= kChunkBlocks - 1;
    if (seen.plan() != ReadPlan::kRead || !(is_unlogged || is_as_stored(file.key, seen.word))) continue;
    const bool is_hot = (arena.block_slots().heat(seen.slot).load() & kHeatMask) >= kHot;
    add_block(runs, {static_cast<pg::Fork>(file.key.sub), is_hot, first_blkno(file.key) + blkno, 1, seen.slot});
  }
}

}  // namespace

Result<std::vector<KeptRelation>> relations_to_keep(const Arena& arena, const CacheInspector& inspector, const KeptCache& adopted) {
  // PostgreSQL cannot have changed or dropped a relation that it has never accessed.
  HELIUM_ASSIGN(std::vector<KeptRelation> relations, adopted.rest());
  std::erase_if(relations, [&](const KeptRelation& each) { return inspector.is_known(each.id.fork(pg::Fork::kMain)); });
  std::map<RelationId, KeptRelation> known;
  for (uint32_t index = 1; index < arena.header().entries_used.load(); ++index) {
    const Arena::Named file = arena.named(index);
    if (file.key.kind != EntryKind::kRelFile || !inspector.is_known(block_file(file.key))) continue;
    const RelationId id{file.key.dbnode, file.key.spcnode, file.key.relnode};
    const auto fork = static_cast<pg::Fork>(file.key.sub);
    const bool is_unlogged = arena.is_unlogged(file.key);
    // Storage truncates a free space map to match the relation size that it knows.
    if (fork >= pg::Fork::kInit || (fork == pg::Fork::kFsm && !is_unlogged)) continue;
    KeptRelation& relation = known.try_emplace(id, KeptRelation{id}).first->second;
    if (is_unlogged) relation.unlogged_sizes[file.key.sub] = inspector.nblocks(id.fork(fork));
    add_runs(arena, file, is_unlogged, relation.runs);
  }
  for (auto& [id, relation] : known) relations.push_back(std::move(relation));
  std::erase_if(relations, [](const KeptRelation& each) { return each.runs.empty() && !each.is_unlogged(); });
  std::ranges::sort(relations, {}, &KeptRelation::id);
  return relations;
}

SlotLayout pack_slots(std::vector<KeptRelation>& relations, const MoveSlots& move) {
  constexpr uint32_t kSlotsPerMove = 128;
  std::vector<std::pair<KeptRun, KeptRelation*>> runs;
  for (KeptRelation& relation : relations)
    for (const KeptRun& run : std::exchange(relation.runs, {})) runs.emplace_back(run, &relation);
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

Status write_kept_folder(const std::filesystem::path& folder, const CacheSeal& seal, Lsn unlogged_lsn,
                         std::vector<KeptRelation> relations, BlocksFile& blocks, int cache_dir_fd, uint32_t moves_max) {
  const SlotLayout layout = pack_slots(relations, [&](uint32_t from, uint32_t to, uint32_t count) {
    if (count > moves_max) return false;
    moves_max -= count;
    std::byte page[kBlockSize];
    for (uint32_t i = 0; i < count; ++i)
      if (!blocks.read(from + i, page) || !blocks.write(to + i, page)) return false;
    return true;
  });
  HELIUM_TRY(blocks.finish(layout.end, layout.holes));
  HELIUM_TRY(make_folders(folder));
  if (renameat(cache_dir_fd, kBlocksFileName, AT_FDCWD, (folder / kBlocksFileName).c_str()) != 0)
    return fail_errno("move the cache's blocks file", errno);
  return write_durable(folder / kManifestFileName, encode_cache_manifest(seal, unlogged_lsn, layout, relations));
}

}  // namespace helium::vfs
