// CacheFiles: the agent's hands on arena and cache folder: makes files known and fills their blocks.
//
// Ownership: what it is given outlives it.
// Errors: kIo, kNoSpace (disk or arena full).
// Threads: all of it from any thread.

#pragma once

#include <cstdint>
#include <mutex>
#include <optional>
#include <span>
#include <string>

#include "base/bytes.h"
#include "base/result.h"
#include "pg/rel.h"
#include "vfs/disk_room.h"
#include "vfs/page_source.h"

namespace helium::vfs {

enum class FillOutcome : uint8_t { kFilled, kVoid };

// A block that storage is asked for, as it was seen then: this very cell with this very word.
struct FillTicket {
  Arena::Named file;
  uint32_t blkno = 0;
  SeenBlock seen;
};

// A page on its way into the cache.
struct Fill {
  const FillTicket* ticket = nullptr;
  ByteView page;  // empty: nothing is done
  Need need = Need::kPassing;
  uint8_t marks = 0;  // of its heat byte

  Result<FillOutcome> outcome = FillOutcome::kVoid;
  std::optional<uint32_t> slot;
};

class CacheFiles {
 public:
  CacheFiles(Arena arena, int cache_dir_fd, const BlocksFile& blocks, const Residues& residues, const Evictor& evictor,
             DiskRoom& room, KeptCache& kept)
      : arena_(arena), cache_dir_fd_(cache_dir_fd), blocks_(blocks), residues_(residues), evictor_(evictor), room_(room),
        kept_(kept) {}

  Status make_folders();
  Status make_tablespace(uint32_t oid, const std::string& location, const std::string& link_path);
  Status make_database_folder(uint32_t spcnode, uint32_t dbnode);

  // Every fork of a relation becomes known: names, sizes, limits, and last the flag that
  // tells the processes so. A second call changes nothing. An unlogged relation (one with an init fork) gets its
  // main fork as a copy of `init_pages`.
  Status make_relation_known(const Arena::Named& relation, const ForkSizes& sizes, ByteView init_pages);
  Status make_file(const EntryKey& key, uint32_t nblocks);

  // Every relation that storage has of the database is known: from here on a file without an entry does not exist, and
  // entries of relations are not needed.
  void finish_database(const EntryKey& database);

  // What storage is to be told when it is asked for the ticket's block.
  Lsn not_modified_since(const FillTicket& ticket) const;
  // Puts a page that storage sent where the ticket was taken. kVoid: the block was written, truncated or removed
  // meanwhile, or there is no slot for what is not urgent; nothing was changed.
  Result<FillOutcome> fill(const FillTicket& ticket, ByteView page, Need need);
  // The same for up to IOV_MAX, with one system call for those whose slots are neighbours.
  void fill_all(std::span<Fill> fills);

 private:
  void forget_relation(EntryRef relation);  // under known_mutex_
  Status make_name(const EntryKey& key);
  std::optional<uint32_t> take_slot(Need need, BlockSlots::Owner owner, Heat heat);
  bool claim(const FillTicket& ticket);  // false: the fill is late
  void write_claimed(std::span<Fill> run);
  Status make_unlogged_main(const EntryKey& relation, uint32_t nblocks, ByteView init_pages);

  // What an adopted cache has of a relation whose logged files are made. False: it is unlogged, and starts empty.
  Result<bool> adopt(const EntryKey& relation, bool is_unlogged);
  void adopt_logged(const KeptRelation& kept);
  Status adopt_unlogged(const KeptRelation& kept);

  const Arena arena_;
  const int cache_dir_fd_;
  const BlocksFile& blocks_;
  const Residues& residues_;
  const Evictor& evictor_;
  DiskRoom& room_;
  KeptCache& kept_;
  std::mutex known_mutex_;  // one relation becomes known, or is forgotten, at a time
};

}  // namespace helium::vfs
