#include "compute/vfs/cache/cache_files.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <fmt/format.h>

#include "common/base/check.h"
#include "common/base/threads/mutex.h"
#include "compute/vfs/shared/file_names.h"
#include "compute/vfs/shared/tablespace_files.h"
#include "compute/vfs/shared/wal_reserve.h"

namespace helium::vfs {
namespace {

EntryKey fork_key(const EntryKey& relation, int fork, uint32_t segno) {
  return {EntryKind::kRelFile, static_cast<uint8_t>(fork), relation.spcnode, relation.dbnode, relation.relnode, segno};
}

}  // namespace

Status CacheFiles::make_dirs() {
  for (const char* dir :
       {"base", "global", "pg_xact", "pg_multixact", "pg_multixact/members", "pg_multixact/offsets", "pg_commit_ts"})
    if (mkdirat(cache_dir_fd_, dir, 0700) != 0 && errno != EEXIST)
      return fail_errno(std::string("create cache directory ") + dir, errno);
  return {};
}

Status CacheFiles::make_tablespace(uint32_t oid, const std::string& location, const std::string& link_path) {
  if (vfs::make_tablespace(cache_dir_fd_, oid, location.c_str(), nullptr, link_path.c_str()) != 0)
    return fail_errno(fmt::format("create the local directory of tablespace {} with location '{}'", oid, location),
                      errno);
  return {};
}

Status CacheFiles::make_database_dir(uint32_t spcnode, uint32_t dbnode) {
  if (make_cache_dir(cache_dir_fd_, spcnode, dbnode, 0700) != 0)
    return fail_errno(fmt::format("create the cache directory of database {} in tablespace {}", dbnode, spcnode),
                      errno);
  return {};
}

// Creates the empty file of a system catalog as a hard link to that of the previous one. Each start needs about a
// hundred, and a link costs much less than a new inode. Returns false if the caller must create the file.
bool CacheFiles::link_catalog_file(const std::string& name) {
  const MutexLock lock(link_mutex_);
  const std::string previous = std::exchange(last_catalog_file_, name);
  return !previous.empty() && linkat(cache_dir_fd_, previous.c_str(), cache_dir_fd_, name.c_str(), 0) == 0;
}

Status CacheFiles::create_empty_file(const EntryKey& key) {
  const std::string name = cache_path_of(key);
  constexpr uint32_t kFirstUserRelnode = 16384;  // FirstNormalObjectId in PostgreSQL's access/transam.h.
  if (key.kind == EntryKind::kRelFile && key.relnode < kFirstUserRelnode && link_catalog_file(name)) return {};
  const auto create = [&] {
    return static_cast<bool>(Fd(openat(cache_dir_fd_, name.c_str(), O_RDONLY | O_CREAT | O_CLOEXEC, 0600)));
  };
  const auto make = [&] {
    return create() || (errno == ENOENT && key.kind == EntryKind::kRelFile &&
                        make_cache_dir(cache_dir_fd_, key.spcnode, key.dbnode, 0700) == 0 && create());
  };
  if (make()) return {};
  if (is_disk_full(errno) && release_wal_reserve(cache_dir_fd_, kBlockSize)) {  // A directory needs a disk block.
    arena_.header().disk_full.store(1);
    if (make()) return {};
  }
  return fail_errno("create cache file " + name, errno);
}

Status CacheFiles::make_file(const EntryKey& key, uint32_t nblocks) {
  const EntryRef file = arena_.find_or_add(key);
  if (!file) return fail(ErrorCode::kNoSpace, "the cache's shared memory is full");
  HELIUM_TRY(create_empty_file(key));
  arena_.entry(file.index).limit.store(nblocks);
  arena_.set_size(file, nblocks * kBlockSize);
  arena_.entry(file.index).flags.fetch_or(kFlagHasFile);
  return {};
}

std::optional<uint32_t> CacheFiles::allocate_slot(SlotPriority need, BlockSlots::Owner owner, Heat heat) {
  do {
    if (const std::optional<uint32_t> slot = arena_.block_slots().allocate(need, owner, heat)) return slot;
  } while (disk_space_.free_slot_for(need) == SpaceStatus::kAvailable);
  return {};
}

Status CacheFiles::make_unlogged_main(const EntryKey& relation, uint32_t nblocks, ByteView init_pages) {
  const EntryKey key = fork_key(relation, 0, 0);
  HELIUM_TRY(make_file(key, 0));
  const EntryRef file = arena_.find(key);
  Entry& entry = arena_.entry(file.index);
  entry.flags.fetch_or(kFlagLocal | kFlagUnlogged);
  if (init_pages.size() != size_t{nblocks} * kBlockSize)
    return fail(ErrorCode::kCorrupt, "incomplete init fork of " + cache_path_of(key));
  for (uint32_t blkno = 0; blkno < nblocks; ++blkno) {
    const BlockSnapshot snapshot = arena_.touch_state(entry, blkno);
    if (snapshot.cell == nullptr) return fail(ErrorCode::kNoSpace, "the cache's shared memory is full");
    const WriteStep step = begin_write(snapshot.word, snapshot.side, pg::PageClass::kMayDifferFromWal);
    // If an earlier, failed attempt to copy the init fork has already given this block a slot, overwrite that slot.
    const auto slot = step.plan == WritePlan::kInPlace
                          ? snapshot.slot
                          : allocate_slot(SlotPriority::kUrgent, {file.index, blkno}, kCold);
    if (!slot) return fail(ErrorCode::kNoSpace, "not enough disk space for unlogged relation " + cache_path_of(key));
    snapshot.cell->slot.store(*slot);
    snapshot.cell->word.store(end_write(step.next).raw);
    HELIUM_TRY(blocks_.write(*slot, init_pages.subspan(size_t{blkno} * kBlockSize, kBlockSize)));
  }
  arena_.set_size(file, nblocks * kBlockSize);
  return {};
}

void CacheFiles::mark_database_known(const EntryKey& database) {
  const MutexLock lock(relations_mutex_);
  const EntryRef entry = arena_.find(database);
  if (!entry) return;
  saved_cache_.drop_remaining_relations(database.spcnode, database.dbnode);
  arena_.entry(entry.index).flags.fetch_or(kFlagResolved);
  const uint32_t used = arena_.header().entries_used.load();
  for (uint32_t index = 1; index < used; ++index) {
    const Arena::KeyedEntry item = arena_.keyed_entry(index);
    if (item.ref && item.key.kind == EntryKind::kRelation && item.key.spcnode == database.spcnode &&
        item.key.dbnode == database.dbnode)
      free_relation_entry(item.ref);
  }
}

void CacheFiles::free_relation_entry(EntryRef relation) {
  arena_.entry(relation.index).incarnation.fetch_add(1);
  arena_.free(relation.index);
}

Status CacheFiles::make_relation_known(const Arena::KeyedEntry& named, const ForkSizes& sizes, ByteView init_pages) {
  const MutexLock lock(relations_mutex_);
  if (!arena_.is_alive(named.ref)) return {};
  if (arena_.is_database_known(named.key)) {  // The relation may have been dropped since storage responded.
    free_relation_entry(named.ref);
    return {};
  }
  Entry& relation = arena_.entry(named.ref.index);
  if (relation.flags.load() & kFlagResolved) return {};
  const auto& init = sizes[static_cast<size_t>(pg::Fork::kInit)];
  for (int fork = 0; fork < pg::kForkCount; ++fork) {
    const auto& nblocks = sizes[static_cast<size_t>(fork)];
    if (!nblocks) continue;
    // For an unlogged relation, only the init fork in storage is meaningful.
    if (init && fork != static_cast<int>(pg::Fork::kInit)) continue;
    uint32_t done = 0;
    for (uint32_t segno = 0; segno == 0 || done < *nblocks; ++segno) {
      const uint32_t segment_blocks = std::min(*nblocks - done, kSegmentBlocks);
      HELIUM_TRY(make_file(fork_key(named.key, fork, segno), segment_blocks));
      done += segment_blocks;
    }
  }
  HELIUM_ASSIGN(const bool is_complete, adopt(named.key, init.has_value()));
  if (!is_complete) HELIUM_TRY(make_unlogged_main(named.key, *init, init_pages));
  relation.flags.fetch_or(kFlagResolved);
  return {};
}

Lsn CacheFiles::not_modified_since(const FillTicket& ticket) const {
  return ticket.snapshot.word.state() == BlockState::kUntouched ? Lsn() : evictor_.horizon_lsn();
}

// Takes exclusive ownership of the ticket's block by setting its state to kFilling. A truncation or removal of the file
// then waits until the page has been written.
bool CacheFiles::claim(const FillTicket& ticket) {
  const BlockWord filling = begin_fill(ticket.snapshot.word);
  if (!ticket.snapshot.compare_and_swap(filling)) return false;
  if (fetchable(ticket.snapshot.word, origin_of(ticket.blkno, arena_.entry(ticket.file.ref.index).limit.load())))
    return true;
  ticket.snapshot.cell->word.store(abort_fill(filling, BlockOrigin::kLocal).raw);
  return false;
}

void CacheFiles::write_claimed(std::span<Fill> run) {
  std::vector<ByteView> pages;
  std::vector<Bytes> with_residue;
  for (const Fill& item : run) {
    pages.push_back(item.page);
    if (const std::optional<pg::PageResidue> residue = residues_.find(item.ticket->snapshot.cell->stamp.load())) {
      Bytes& merged = with_residue.emplace_back(item.page.begin(), item.page.end());
      pg::apply_residue(*residue, merged, first_blkno(item.ticket->file.key) + item.ticket->blkno);
      pages.back() = merged;
    }
  }
  const Status written = blocks_.write_run(*run.front().slot, pages);
  for (Fill& item : run) {
    BlockCell& cell = *item.ticket->snapshot.cell;
    const BlockWord filling = begin_fill(item.ticket->snapshot.word);
    if (written) {
      cell.slot.store(*item.slot);
      cell.word.store(end_fill(filling).raw);
      item.outcome = FillOutcome::kFilled;
    } else {
      cell.word.store(abort_fill(filling, BlockOrigin::kStorage).raw);
      arena_.block_slots().release(*std::exchange(item.slot, std::nullopt));
      item.outcome = fail(written.error());
    }
  }
}

void CacheFiles::fill_all(std::span<Fill> fills) {
  // Allocate all slots before any block is set to kFilling. An allocation may have to evict other blocks, and readers
  // of a kFilling block would wait for all that time.
  bool has_space = true;
  for (Fill& item : fills) {
    if (item.page.empty() || (!has_space && item.need != SlotPriority::kUrgent)) continue;
    if (item.ticket->snapshot.cell->word.load() != item.ticket->snapshot.word.raw)
      continue;  // The block has changed since it was requested.
    CHECK(item.page.size() == kBlockSize);
    const auto heat = static_cast<Heat>(evictor_.heat_on_refetch(item.ticket->snapshot) | item.marks);
    item.slot = allocate_slot(item.need, {item.ticket->file.ref.index, item.ticket->blkno}, heat);
    if (item.slot) continue;
    has_space = false;
    if (item.need == SlotPriority::kUrgent)
      item.outcome = fail(ErrorCode::kNoSpace, "the disk is full, and no cached block can be evicted");
  }
  for (Fill& item : fills)
    if (item.slot && !claim(*item.ticket)) arena_.block_slots().release(*std::exchange(item.slot, std::nullopt));
  for (size_t first = 0, end = 1; first < fills.size(); first = end++) {
    if (!fills[first].slot) continue;
    while (end < fills.size() && fills[end].slot == *fills[end - 1].slot + 1) ++end;
    write_claimed(fills.subspan(first, end - first));
  }
}

Result<FillOutcome> CacheFiles::fill(const FillTicket& ticket, ByteView page, SlotPriority need) {
  Fill one{&ticket, page, need, 0, FillOutcome::kDiscarded, {}};
  fill_all({&one, 1});
  return one.outcome;
}

void CacheFiles::advise_read(EntryRef file, BlockRange blocks) const {
  std::vector<BlockRange> runs;
  for (uint32_t blkno = blocks.first; blkno < blocks.end(); ++blkno) {
    const BlockSnapshot block = arena_.read_state(arena_.entry(file.index), blkno);
    if (block.plan() != ReadPlan::kRead) continue;
    if (runs.empty() || runs.back().end() != block.slot) runs.push_back({block.slot, 0});
    ++runs.back().count;
  }
  for (const BlockRange slots : runs) blocks_.advise_read(slots.first, slots.count);
}

}  // namespace helium::vfs
