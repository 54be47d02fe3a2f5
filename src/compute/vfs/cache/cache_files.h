// CacheFiles performs the agent's changes to the arena and the cache directory. It creates the entries and empty files
// for relations in storage, and fills their blocks with fetched pages.
//
// Ownership: The objects passed in must outlive it.
// Errors: kIo, or kNoSpace if the disk or the arena is full.
// Threads: Thread-safe.

#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>

#include "common/base/bytes.h"
#include "common/base/result.h"
#include "common/base/threads/mutex.h"
#include "common/pg/rel.h"
#include "compute/vfs/eviction/disk_space_manager.h"
#include "compute/vfs/page_source.h"
#include "compute/vfs/shared/block_range.h"

namespace helium::vfs {

enum class FillOutcome : uint8_t { kFilled, kDiscarded };

// The state of a block at the time when it was requested from storage. The fetched page is stored only if the block's
// state word is still the one in `snapshot`, so that it never overwrites a newer write.
struct FillTicket {
  Arena::KeyedEntry file;
  uint32_t blkno = 0;
  BlockSnapshot snapshot;
};

// A fetched page that is to be stored in the cache.
struct Fill {
  const FillTicket* ticket = nullptr;
  ByteView page;  // If it is empty, the fill is skipped.
  SlotPriority need = SlotPriority::kEvictable;
  uint8_t marks = 0;  // kFetchedMark and kReadaheadMark, to be set for the slot (block_slots.h).

  Result<FillOutcome> outcome = FillOutcome::kDiscarded;
  std::optional<uint32_t> slot;
};

class CacheFiles {
 public:
  CacheFiles(Arena arena, int cache_dir_fd, const BlocksFile& blocks, const Residues& residues, const Evictor& evictor,
             DiskSpaceManager& disk_space, SavedCache& saved)
      : arena_(arena),
        cache_dir_fd_(cache_dir_fd),
        blocks_(blocks),
        residues_(residues),
        evictor_(evictor),
        disk_space_(disk_space),
        saved_cache_(saved) {}

  Status make_dirs();
  Status make_tablespace(uint32_t oid, const std::string& location, const std::string& link_path);
  Status make_database_dir(uint32_t spcnode, uint32_t dbnode);

  // Creates the files of all forks of a relation with the sizes that storage reported, and finally sets kFlagResolved,
  // which publishes them to the PostgreSQL processes. A second call changes nothing. An unlogged relation (one with an
  // init fork) gets a copy of `init_pages` as its main fork.
  Status make_relation_known(const Arena::KeyedEntry& relation, const ForkSizes& sizes, ByteView init_pages);
  // Creates the entry and the empty file for a segment of which storage provides `nblocks` blocks.
  Status make_file(const EntryKey& key, uint32_t nblocks);

  // Records that every file that storage has in this database now has an entry in the arena. From then on, a file
  // without an entry does not exist. The entries that record which single relations were looked up are then no longer
  // needed, and are freed.
  void mark_database_known(const EntryKey& database);

  // Returns the not_modified_since LSN with which to request the ticket's block.
  Lsn not_modified_since(const FillTicket& ticket) const;
  // Stores a page from storage in the ticket's block. Returns kDiscarded and changes nothing if the block was written,
  // truncated or removed meanwhile, or if the fill is not urgent and no slot is available.
  Result<FillOutcome> fill(const FillTicket& ticket, ByteView page, SlotPriority need);
  // Like fill(), for up to IOV_MAX pages. Pages in adjacent slots are written with one system call.
  void fill_all(std::span<Fill> fills);
  // Makes the kernel start to read the cached blocks of a range. Their slots may be scattered, so its own readahead
  // does not find them.
  void advise_read(EntryRef file, BlockRange blocks) const;

 private:
  void free_relation_entry(EntryRef relation) REQUIRES(relations_mutex_);
  bool link_catalog_file(const std::string& name);
  Status create_empty_file(const EntryKey& key);
  std::optional<uint32_t> allocate_slot(SlotPriority need, BlockSlots::Owner owner, Heat heat);
  bool claim(const FillTicket& ticket);  // Returns false if the block has changed since the ticket was taken.
  void write_claimed(std::span<Fill> run);
  Status make_unlogged_main(const EntryKey& relation, uint32_t nblocks, ByteView init_pages);

  // Takes over a relation's blocks from the saved cache. The relation's logged files must already exist. Returns false
  // if the relation is unlogged and must start empty.
  Result<bool> adopt(const EntryKey& relation, bool is_unlogged);
  void adopt_logged(const SavedRelation& saved);
  Status adopt_unlogged(const SavedRelation& saved);

  const Arena arena_;
  const int cache_dir_fd_;
  const BlocksFile& blocks_;
  const Residues& residues_;
  const Evictor& evictor_;
  DiskSpaceManager& disk_space_;
  SavedCache& saved_cache_;
  Mutex relations_mutex_;  // Serializes make_relation_known() and mark_database_known().
  Mutex link_mutex_;
  std::string last_catalog_file_ GUARDED_BY(link_mutex_);  // The path that link_catalog_file() last got.
};

}  // namespace helium::vfs
