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

Status CacheFiles::make_folders() {
  for (const char* folder : {"base", "global", "pg_xact", "pg_multixact", "pg_multixact/members", "pg_multixact/offsets",
                             "pg_commit_ts"})
    if (mkdirat(cache_dir_fd_, folder, 0700) != 0 && errno != EEXIST)
      return fail_errno(std::string("create cache directory ") + folder, errno);
  return {};
}

Status CacheFiles::make_tablespace(uint32_t oid, const std::string& location, const std::string& link_path) {
  if (vfs::make_tablespace(cache_dir_fd_, oid, location.c_str(), nullptr, link_path.c_str()) != 0)
    return fail_errno(fmt::format("create the local directory of tablespace {} with location '{}'", oid, location), errno);
  return {};
}

Status CacheFiles::make_database_folder(uint32_t spcnode, uint32_t dbnode) {
  if (make_cache_folder(cache_dir_fd_, spcnode, dbnode, 0700) != 0)
    return fail_errno(fmt::format("create the cache directory of database {} in tablespace {}", dbnode, spcnode), errno);
  return {};
}

Status CacheFiles::make_name(const EntryKey& key) {
  const std::string name = name_of(key);
  const auto create = [&] {
    return static_cast<bool>(Fd(openat(cache_dir_fd_, name.c_str(), O_RDONLY | O_CREAT | O_CLOEXEC, 0600)));
  };
  const auto make = [&] {
    return create() || (errno == ENOENT && key.kind == EntryKind::kRelFile &&
                        make_cache_folder(cache_dir_fd_, key.spcnode, key.dbnode, 0700) == 0 && create());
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
  HELIUM_TRY(make_name(key));
  arena_.entry(file.index).limit.store(nblocks);
  arena_.set_size(file, nblocks * kBlockSize);
  arena_.entry(file.index).flags.fetch_or(kFlagNamed);
  return {};
}

std::optional<uint32_t> CacheFiles::take_slot(Need need, BlockSlots::Owner owner, Heat heat) {
  do {
    if (const std::optional<uint32_t> slot = arena_.block_slots().take(need, owner, heat)) return slot;
  } while (room_.make_slot(need) == Room::kThere);
  return {};
}

Status CacheFiles::make_unlogged_main(const EntryKey& relation, uint32_t nblocks, ByteView init_pages) {
  const EntryKey key = fork_key(relation, 0, 0);
  HELIUM_TRY(make_file(key, 0));
  const EntryRef file = arena_.find(key);
  Entry& entry = arena_.entry(file.index);
  entry.flags.fetch_or(kFlagLocal | kFlagUnlogged);
  if (init_pages.size() != size_t{nblocks} * kBlockSize)
    return fail(ErrorCode::kCorrupt, "incomplete init fork of " + name_of(key));
  for (uint32_t blkno = 0; blkno < nblocks; ++blkno) {
    const SeenBlock seen = arena_.touch(entry, blkno);
    if (seen.cell == nullptr) return fail(ErrorCode::kNoSpace, "the cache's shared memory is full");
    const WriteStep step = begin_write(seen.word, seen.side, pg::PageClass::kBesideItsLog);
    // The write is in place if an earlier attempt has already given the block a slot.
    const auto slot = step.plan == WritePlan::kInPlace ? seen.slot : take_slot(Need::kUrgent, {file.index, blkno}, kCold);
    if (!slot) return fail(ErrorCode::kNoSpace, "not enough disk space for unlogged relation " + name_of(key));
    seen.cell->slot.store(*slot);
    seen.cell->word.store(end_write(step.next).raw);
    HELIUM_TRY(blocks_.write(*slot, init_pages.subspan(size_t{blkno} * kBlockSize, kBlockSize)));
  }
  arena_.set_size(file, nblocks * kBlockSize);
  return {};
}

void CacheFiles::finish_database(const EntryKey& database) {
  const MutexLock lock(known_mutex_);
  const EntryRef entry = arena_.find(database);
  if (!entry) return;
  kept_.drop_rest_of_database(database.spcnode, database.dbnode);
  arena_.entry(entry.index).flags.fetch_or(kFlagResolved);
  const uint32_t used = arena_.header().entries_used.load();
  for (uint32_t index = 1; index < used; ++index) {
    const Arena::Named each = arena_.named(index);
    if (each.ref && each.key.kind == EntryKind::kRelation && each.key.spcnode == database.spcnode && each.key.dbnode == database.dbnode)
      forget_relation(each.ref);
  }
}

void CacheFiles::forget_relation(EntryRef relation) {
  arena_.entry(relation.index).life.fetch_add(1);
  arena_.free(relation.index);
}

Status CacheFiles::make_relation_known(const Arena::Named& named, const ForkSizes& sizes, ByteView init_pages) {
  const MutexLock lock(known_mutex_);
  if (!arena_.is_alive(named.ref)) return {};
  if (arena_.is_database_known(named.key)) {  // The relation may have been dropped since storage responded.
    forget_relation(named.ref);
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
      const uint32_t here = std::min(*nblocks - done, kSegmentBlocks);
      HELIUM_TRY(make_file(fork_key(named.key, fork, segno), here));
      done += here;
    }
  }
  HELIUM_ASSIGN(const bool is_complete, adopt(named.key, init.has_value()));
  if (!is_complete) HELIUM_TRY(make_unlogged_main(named.key, *init, init_pages));
  relation.flags.fetch_or(kFlagResolved);
  return {};
}

Lsn CacheFiles::not_modified_since(const FillTicket& ticket) const {
  return ticket.seen.word.state() == BlockState::kUntouched ? Lsn() : evictor_.horizon_lsn();
}

// Once the block is claimed, a truncation or removal waits until the fill has ended.
bool CacheFiles::claim(const FillTicket& ticket) {
  const BlockWord mine = begin_fill(ticket.seen.word);
  if (!ticket.seen.swap_in(mine)) return false;
  if (fetchable(ticket.seen.word, side_of(ticket.blkno, arena_.entry(ticket.file.ref.index).limit.load()))) return true;
  ticket.seen.cell->word.store(abort_fill(mine, Side::kLocal).raw);
  return false;
}

void CacheFiles::write_claimed(std::span<Fill> run) {
  std::vector<ByteView> pages;
  std::vector<Bytes> with_residue;
  for (const Fill& each : run) {
    pages.push_back(each.page);
    if (const std::optional<pg::PageResidue> residue = residues_.find(each.ticket->seen.cell->stamp.load())) {
      Bytes& whole = with_residue.emplace_back(each.page.begin(), each.page.end());
      pg::lay_over(*residue, whole, first_blkno(each.ticket->file.key) + each.ticket->blkno);
      pages.back() = whole;
    }
  }
  const Status written = blocks_.write_run(*run.front().slot, pages);
  for (Fill& each : run) {
    BlockCell& cell = *each.ticket->seen.cell;
    const BlockWord mine = begin_fill(each.ticket->seen.word);
    if (written) {
      cell.slot.store(*each.slot);
      cell.word.store(end_fill(mine).raw);
      each.outcome = FillOutcome::kFilled;
    } else {
      cell.word.store(abort_fill(mine, Side::kStorageProvides).raw);
      arena_.block_slots().give(*std::exchange(each.slot, std::nullopt));
      each.outcome = fail(written.error());
    }
  }
}

void CacheFiles::fill_all(std::span<Fill> fills) {
  // Take all slots first, so that no block is held while space is being freed.
  bool has_room = true;
  for (Fill& each : fills) {
    if (each.page.empty() || (!has_room && each.need != Need::kUrgent)) continue;
    if (each.ticket->seen.cell->word.load() != each.ticket->seen.word.raw) continue;  // The ticket is already stale.
    CHECK(each.page.size() == kBlockSize);
    const auto heat = static_cast<Heat>(evictor_.heat_of_return(each.ticket->seen) | each.marks);
    each.slot = take_slot(each.need, {each.ticket->file.ref.index, each.ticket->blkno}, heat);
    if (each.slot) continue;
    has_room = false;
    if (each.need == Need::kUrgent) each.outcome = fail(ErrorCode::kNoSpace, "the disk is full, and no cached block can be evicted");
  }
  for (Fill& each : fills)
    if (each.slot && !claim(*each.ticket)) arena_.block_slots().give(*std::exchange(each.slot, std::nullopt));
  for (size_t first = 0, end = 1; first < fills.size(); first = end++) {
    if (!fills[first].slot) continue;
    while (end < fills.size() && fills[end].slot == *fills[end - 1].slot + 1) ++end;
    write_claimed(fills.subspan(first, end - first));
  }
}

Result<FillOutcome> CacheFiles::fill(const FillTicket& ticket, ByteView page, Need need) {
  Fill one{&ticket, page, need, 0, FillOutcome::kVoid, {}};
  fill_all({&one, 1});
  return one.outcome;
}

}  // namespace helium::vfs
