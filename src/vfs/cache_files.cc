#include "vfs/cache_files.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <fmt/format.h>

#include "base/check.h"
#include "vfs/file_names.h"
#include "vfs/tablespace_files.h"
#include "vfs/wal_reserve.h"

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
      return fail_errno(std::string("make cache folder ") + folder, errno);
  return {};
}

Status CacheFiles::make_tablespace(uint32_t oid, const std::string& location, const std::string& link_path) {
  if (vfs::make_tablespace(cache_dir_fd_, oid, location.c_str(), nullptr, link_path.c_str()) != 0)
    return fail_errno(fmt::format("make the local folder of tablespace {} with location '{}'", oid, location), errno);
  return {};
}

Status CacheFiles::make_database_folder(uint32_t spcnode, uint32_t dbnode) {
  if (make_cache_folder(cache_dir_fd_, spcnode, dbnode, 0700) != 0)
    return fail_errno(fmt::format("make cache folder of database {} in tablespace {}", dbnode, spcnode), errno);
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
  if (is_disk_full(errno) && release_wal_reserve(cache_dir_fd_, kBlockSize)) {  // a folder needs a block
    arena_.header().disk_full.store(1);
    if (make()) return {};
  }
  return fail_errno("create cache file " + name, errno);
}

Status CacheFiles::make_file(const EntryKey& key, uint32_t nblocks) {
  const EntryRef file = arena_.find_or_add(key);
  if (!file) return fail(ErrorCode::kNoSpace, "the shared arena is full");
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

Status CacheFiles::make_unlogged_main(const EntryKey& relation, uint32_t nblocks, const InitPages& init_pages) {
  const EntryKey key = fork_key(relation, 0, 0);
  HELIUM_TRY(make_file(key, 0));
  const EntryRef file = arena_.find(key);
  Entry& entry = arena_.entry(file.index);
  entry.flags.fetch_or(kFlagLocal | kFlagUnlogged);
  if (nblocks == 0) return {};
  const pg::RelTag init{relation.spcnode, relation.dbnode, relation.relnode, pg::Fork::kInit};
  HELIUM_ASSIGN(const Bytes pages, init_pages(init, nblocks));
  for (uint32_t blkno = 0; blkno < nblocks; ++blkno) {
    const SeenBlock seen = arena_.touch(entry, blkno);
    if (seen.cell == nullptr) return fail(ErrorCode::kNoSpace, "the shared arena is full");
    const WriteStep step = begin_write(seen.word, seen.side, pg::PageClass::kBesideItsLog);
    // In place: an earlier attempt got so far.
    const auto slot = step.plan == WritePlan::kInPlace ? seen.slot : take_slot(Need::kUrgent, {file.index, blkno}, kCold);
    if (!slot) return fail(ErrorCode::kNoSpace, "the disk has no room for unlogged relation " + name_of(key));
    seen.cell->slot.store(*slot);
    seen.cell->word.store(end_write(step.next).raw);
    HELIUM_TRY(blocks_.write(*slot, ByteView(pages).subspan(size_t{blkno} * kBlockSize, kBlockSize)));
  }
  arena_.set_size(file, nblocks * kBlockSize);
  return {};
}

void CacheFiles::finish_database(const EntryKey& database) {
  const std::lock_guard lock(known_mutex_);
  const EntryRef entry = arena_.find(database);
  if (!entry) return;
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

Status CacheFiles::make_relation_known(const Arena::Named& named, const ForkSizes& sizes, const InitPages& init_pages) {
  const std::lock_guard lock(known_mutex_);
  if (!arena_.is_alive(named.ref)) return {};
  if (arena_.is_database_known(named.key)) {  // what storage said may be gone since
    forget_relation(named.ref);
    return {};
  }
  Entry& relation = arena_.entry(named.ref.index);
  if (relation.flags.load() & kFlagResolved) return {};
  const auto& init = sizes[static_cast<size_t>(pg::Fork::kInit)];
  for (int fork = 0; fork < pg::kForkCount; ++fork) {
    const auto& nblocks = sizes[static_cast<size_t>(fork)];
    if (!nblocks) continue;
    // Of an unlogged relation storage has only the init fork that means something.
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

Status CacheFiles::write_with_residue(const FillTicket& ticket, uint32_t slot, ByteView page) {
  const std::optional<pg::PageResidue> residue = residues_.find(ticket.seen.cell->stamp.load());
  if (!residue) return blocks_.write(slot, page);
  Bytes whole(page.begin(), page.end());
  pg::lay_over(*residue, whole, first_blkno(ticket.file.key) + ticket.blkno);
  return blocks_.write(slot, whole);
}

Result<FillOutcome> CacheFiles::fill(const FillTicket& ticket, ByteView page, Need need) {
  CHECK(page.size() == kBlockSize);
  const auto slot = take_slot(need, {ticket.file.ref.index, ticket.blkno}, evictor_.heat_of_return(ticket.seen));
  if (!slot && need == Need::kUrgent) return fail(ErrorCode::kNoSpace, "the disk is full, and no block may leave the cache");
  if (!slot) return FillOutcome::kVoid;
  BlockCell& cell = *ticket.seen.cell;
  Status written;
  if (const BlockWord mine = begin_fill(ticket.seen.word); ticket.seen.swap_in(mine)) {
    // From here on nobody truncates or removes this block: they wait for the word.
    const bool is_late = !fetchable(ticket.seen.word, side_of(ticket.blkno, arena_.entry(ticket.file.ref.index).limit.load()));
    if (!is_late && (written = write_with_residue(ticket, *slot, page))) {
      cell.slot.store(*slot);
      cell.word.store(end_fill(mine).raw);
      return FillOutcome::kFilled;
    }
    cell.word.store(abort_fill(mine, is_late ? Side::kLocal : Side::kStorageProvides).raw);
  }
  arena_.block_slots().give(*slot);
  HELIUM_TRY(written);
  return FillOutcome::kVoid;
}

}  // namespace helium::vfs
