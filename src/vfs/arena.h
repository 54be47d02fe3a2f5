// The shared arena: one memfd, mapped by the agent and by every PostgreSQL process. Metadata only.
//
// Layout (docs/formats/compute_shared_memory.md has the table with offsets):
//   header, 4 KiB     identity, end words, WAL words, doorbell, table of parts
//   mail bitmap       one bit per process slot: it has posted a request
//   process slots     64 bytes each: pid and mailbox
//   hash heads        u32 per bucket: first entry of the chain
//   entries           64 bytes each: files, relations, databases; entry 0 unused
//   units             1 KiB each: chunks of 64 block cells, and chunk directories (8 units); unit 0 unused
//   sample            what an errand has found (Sample)
//   block slots       owners, heat and free bits of the slots of cache/blocks (block_slots.h)
// Positions inside are indexes, never pointers: processes map the arena where they like.
//
// What a removed file had serves others at once; nobody is waited for. Memory keeps its type (an entry, a cell, a
// directory), so who comes late reads values of another file, and finds out by two numbers that never go back:
//   an entry's life    a file is named by its entry and the life that the entry has meanwhile (EntryRef)
//   a cell's word      has a generation, which goes on when the cell serves another file: no word comes twice
// The rule: *look at the cell's word, then at the life, then swap the word.* If the life was still the file's, so was the
// word; if the swap succeeds, nobody has taken the cell since, and who removes the file waits for us. arena_model_test.cc
// explores the interleavings.
//
// Ownership: an Arena views a mapping that it does not own; the arena lives as long as one life of a compute.
// Errors: a full arena shows as index 0 (entry, chunk); the caller reports ENOSPC.
// Threads: every field that changes is atomic; what hands out and takes back holds one short lock, with signals held. No
//   allocation, no exception: used inside PostgreSQL.

#pragma once

#include <pthread.h>

#include <atomic>
#include <compare>
#include <cstddef>
#include <cstdint>
#include <optional>

#include "vfs/block_range.h"
#include "vfs/block_slots.h"
#include "vfs/block_state.h"
#include "vfs/outbox_words.h"
#include "vfs/path_map.h"
#include "vfs/process_identity.h"

namespace helium::vfs {

inline constexpr uint64_t kArenaMagic = 0x3153465648494C48;  // "HLIHVFS1" in memory order
inline constexpr uint32_t kBlockSize = 8192;
inline constexpr uint32_t kSegmentBlocks = 131072;  // RELSEG_SIZE: 1 GiB
inline constexpr uint32_t kSlruSegmentBlocks = 32;
inline constexpr uint32_t kProcessSlots = 4096;
inline constexpr uint32_t kChunkBlocks = 64;
inline constexpr uint32_t kUnitSize = 1024;
inline constexpr uint32_t kChunksPerFile = kSegmentBlocks / kChunkBlocks;  // 2048, so a directory is 8 KiB
inline constexpr uint32_t kDirectoryUnits = kChunksPerFile * 4 / kUnitSize;

// --- mailbox: one word = ticket << 16 | errno << 8 | MailState ---
enum class MailState : uint8_t { kIdle = 0, kPosted = 1, kTaken = 2, kDone = 3 };
enum class MailKind : uint32_t {
  kResolve = 1,  // entry: a relation; make all of its forks known
  kFetch = 2,    // entry: a file; make the packed BlockRange `blkno` present, its first block at least; EAGAIN: ask again
  kList = 3,     // entry: a database; make all of its relations known
  kRoom = 4,     // make room on the disk for a plain file to grow by `blkno` blocks; EAGAIN: soon
  kTemporary = 5,  // let a temporary file grow by `blkno` blocks (temporary_files.h); EAGAIN: soon
  kFetchForBackup = 6,  // like kFetch, but a block that storage does not have gives ENOENT and is not logged
  kWalToRead = 8,     // segment `blkno` of WAL: wal_request.h
  kWalToArchive = 9,
  kSlot = 16,    // free a slot for the Need `blkno`; EAGAIN: soon
};
struct MailWord {
  uint32_t raw = 0;
  static constexpr MailWord make(uint16_t ticket, MailState state, uint8_t error = 0) {
    return {uint32_t{ticket} << 16 | uint32_t{error} << 8 | static_cast<uint32_t>(state)};
  }
  constexpr uint16_t ticket() const { return static_cast<uint16_t>(raw >> 16); }
  constexpr MailState state() const { return static_cast<MailState>(raw & 0xFF); }
  constexpr uint8_t error() const { return static_cast<uint8_t>(raw >> 8); }
};

struct alignas(64) ProcessSlot {
  std::atomic<uint32_t> pid;   // 0: free
  std::atomic<uint32_t> mail;  // MailWord; the futex its owner waits on
  std::atomic<uint32_t> kind;  // MailKind; this and the next three belong to the request that is posted
  std::atomic<uint32_t> entry;
  std::atomic<uint32_t> blkno;
  std::atomic<uint32_t> life;  // of the entry
  std::atomic<uint64_t> hits, misses;  // blocks read by all who ever had the slot; only its owner writes
  std::atomic<uint64_t> start_ticks;   // of the owner (process_identity.h); 0 while the owner changes

  ProcessIdentity owner() const { return {pid.load(), start_ticks.load()}; }
  // Frees the slot if `owner_pid` still has it.
  void release(uint32_t owner_pid) {
    if (pid.load() != owner_pid) return;
    start_ticks.store(0);
    pid.compare_exchange_strong(owner_pid, 0);
  }
};
static_assert(sizeof(ProcessSlot) == 64);

// --- entries ---
enum class EntryKind : uint8_t { kNone = 0, kRelFile = 1, kSlruFile = 2, kRelation = 3, kDatabase = 4 };
struct EntryKey {
  EntryKind kind{};
  uint8_t sub = 0;  // fork or SLRU kind
  uint32_t spcnode = 0;
  uint32_t dbnode = 0;
  uint32_t relnode = 0;
  uint32_t segno = 0;
  friend bool operator==(const EntryKey&, const EntryKey&) = default;
};

// A key that others may read while it changes: it is whole if the entry's life was the same before and after.
class SharedKey {
 public:
  EntryKey load() const {
    const uint32_t what = words_[0].load(std::memory_order_acquire);
    return {static_cast<EntryKind>(what & 0xFF), static_cast<uint8_t>(what >> 8), words_[1].load(std::memory_order_acquire),
            words_[2].load(std::memory_order_acquire), words_[3].load(std::memory_order_acquire),
            words_[4].load(std::memory_order_acquire)};
  }
  void store(const EntryKey& key) {
    const uint32_t words[] = {uint32_t{key.sub} << 8 | static_cast<uint32_t>(key.kind), key.spcnode, key.dbnode, key.relnode,
                              key.segno};
    for (int i = 0; i < 5; ++i) words_[i].store(words[i], std::memory_order_release);
  }

 private:
  std::atomic<uint32_t> words_[5];
};

// An entry while it stands for one file, relation or database.
struct EntryRef {
  uint32_t index = 0;  // 0: none
  uint32_t life = 0;
  explicit operator bool() const { return index != 0; }
  friend auto operator<=>(const EntryRef&, const EntryRef&) = default;
};

inline constexpr uint32_t kFlagResolved = 1;   // relation: every fork is known; database: all relations are
inline constexpr uint32_t kFlagLocal = 2;      // file: created here; database: made here, storage has nothing
inline constexpr uint32_t kFlagUnlogged = 4;   // main fork that was made from the init fork
inline constexpr uint32_t kFlagNamed = 8;      // file: its name is in the cache folder
inline constexpr uint32_t kFlagStored = 16;    // local file: storage was seen to have blocks of it

// In the place of a chunk's unit: all of its blocks are absent.
inline constexpr uint32_t kFoldedChunk = UINT32_MAX;

struct alignas(64) Entry {
  SharedKey key;                        // constant during a life; of kind none: free
  std::atomic<uint32_t> next;           // in the bucket
  std::atomic<uint32_t> flags;
  std::atomic<uint32_t> lock;           // pid that changes the file's shape (create, truncate, remove); 0 free
  std::atomic<uint32_t> life;           // odd: being removed, or free; an fd of an earlier life is stale
  std::atomic<uint32_t> shape;          // odd while the file is being shortened or removed: readers wait
  std::atomic<uint32_t> limit;          // leading blocks of this file that storage provides; only ever falls
  std::atomic<uint32_t> first_chunk;    // unit of the chunk of blocks 0..63
  std::atomic<uint32_t> directory;      // first unit of the directory: u32 per chunk, for all others
  std::atomic<uint64_t> size;           // life << 32 | bytes: who comes late changes nothing
};
static_assert(sizeof(Entry) == 64);

struct BlockCell {
  std::atomic<uint64_t> word;   // BlockWord
  std::atomic<uint32_t> slot;   // present: where its bytes are. Absent: the number of its eviction
  std::atomic<uint32_t> stamp;  // written: the epoch of the last write (write_clock.h). Else its residue, 0: none
};
static_assert(sizeof(BlockCell) * kChunkBlocks == kUnitSize);

// A block as it was at one moment.
struct SeenBlock {
  BlockCell* cell = nullptr;  // null: its chunk is untouched, or folded
  BlockWord word;
  uint32_t slot = 0;
  Side side{};

  ReadPlan plan() const { return plan_read(word, side); }
  bool swap_in(BlockWord next) const {
    uint64_t raw = word.raw;
    return cell->word.compare_exchange_strong(raw, next.raw);
  }
};

// PostgreSQL's state at a moment after the epoch rose (write_clock.h). Whole while `epoch` is the header's.
struct Sample {
  std::atomic<uint32_t> epoch;
  std::atomic<uint32_t> claimed;  // the epoch for which somebody writes here
  std::atomic<uint64_t> lsn;
  std::atomic<uint32_t> oldest_xid;  // 0: in recovery
  std::atomic<uint32_t> count;
  std::atomic<uint64_t> running[kProcessSlots];
};

struct ArenaHeader {
  uint64_t magic;
  uint32_t version;
  uint32_t agent_pid;
  uint64_t arena_bytes;
  uint64_t slots_offset, heads_offset, entries_offset, units_offset;
  uint32_t bucket_count, entry_count, unit_count;  // capacities
  uint32_t wal_segment_bytes;
  uint32_t expect_parent;
  uint32_t block_slot_count;  // capacity
  uint64_t sample_offset, block_slots_offset;
  uint64_t agent_start_ticks;  // see process_identity.h

  alignas(64) std::atomic<uint32_t> fence;  // not zero: end yourself
  std::atomic<uint32_t> interception;       // not zero: a postgres saw that its calls come to us
  std::atomic<uint32_t> disk_full;          // not zero: the reserve for WAL is not whole, the cache does not grow
  std::atomic<uint32_t> epoch;              // what writes are stamped with; a rise asks for a sample
  std::atomic<uint32_t> errand_pids[2];     // WAL writer, background writer: SIGURG makes them look
  std::atomic<uint32_t> flush_requested;    // not zero: a backend waits for the WAL writer to flush all WAL

  alignas(64) std::atomic<uint32_t> doorbell;  // raised with every post; futex of the agent's workers
  std::atomic<uint32_t> workers_asleep;
  std::atomic<uint32_t> slots_used;            // slots ever used, from the front

  alignas(64) std::atomic<uint64_t> wal_seq;   // writes to WAL
  std::atomic<uint64_t> wal_written_upto;
  std::atomic<uint32_t> wal_seq_waiters;       // not zero: the agent sleeps until its bell rings (wal_words.h)
  std::atomic<uint64_t> wal_insert_upto;       // PostgreSQL's insert position before the last write
  std::atomic<uint64_t> wal_page_address;      // in PostgreSQL's buffers: the last page of the last write; 0: not known
  std::atomic<uint64_t> wal_page_lsn;
  alignas(64) std::atomic<uint64_t> flushed_seq;  // futex (low half) of those in fdatasync
  std::atomic<uint64_t> wanted_seq;
  std::atomic<uint32_t> flushed_waiters;
  std::atomic<uint64_t> wal_syncs;
  std::atomic<uint64_t> unclear_seq;       // the last write behind which a record is not complete that may have to be
  std::atomic<uint32_t> spin_micros;       // so long a commit may spin before it sleeps
  std::atomic<uint64_t> wal_spins, wal_spins_in_vain;

  alignas(64) std::atomic<uint32_t> entries_used;  // ever, from the front
  std::atomic<uint32_t> units_used;
  std::atomic<uint32_t> removals;          // entries that left their chains: who searched one meanwhile searches again
  std::atomic<uint32_t> free_entry, free_chunk, free_directory;  // the first ones
  std::atomic<uint32_t> entries_free, units_free;                // how many
  std::atomic<uint32_t> databases_known;   // not zero: every database that storage had at the start has an entry

  alignas(64) std::atomic<uint64_t> mail_bits[kProcessSlots / 64];

  // Advice on what will be read soon: entry << 32 | packed BlockRange, 0 empty. Lost when full.
  // A range without blocks: the block with kMiddleMark at its start was read.
  static constexpr uint32_t kHints = 256;
  alignas(64) std::atomic<uint32_t> hint_head;
  std::atomic<uint64_t> hints[kHints];

  // What auxiliary files are signed with (pg/auxiliary_file.h); written by the agent before the first process.
  alignas(64) std::byte auxiliary_key[32];
  std::atomic<uint32_t> auxiliary_ready;  // not zero: the key is there

  alignas(64) OutboxWords outbox;

  alignas(64) std::atomic<int64_t> temporary_credit;  // bytes that may be written to temporary files without asking

  // Held while entries and units are allocated or freed. The mutex is robust and shared between processes.
  alignas(64) pthread_mutex_t lock;
};
inline constexpr uint64_t kHeaderBytes = 4096;
static_assert(sizeof(ArenaHeader) <= kHeaderBytes);

// Agent and library must agree on every offset: one of another build would read states from the wrong place, and
// holes as zeros. So the version is a fingerprint (FNV-1a) of the layout, and changes by itself.
constexpr uint32_t arena_fingerprint() {
  const size_t facts[] = {
      kProcessSlots, kChunkBlocks, kUnitSize, kDirectoryUnits, sizeof(ArenaHeader), sizeof(ProcessSlot), sizeof(Entry),
      sizeof(BlockCell), offsetof(ProcessSlot, hits), offsetof(ArenaHeader, slots_offset), offsetof(ArenaHeader, bucket_count),
      offsetof(ArenaHeader, wal_insert_upto), offsetof(ArenaHeader, wal_page_lsn), offsetof(ArenaHeader, unclear_seq),
      offsetof(ArenaHeader, fence), offsetof(ArenaHeader, disk_full), offsetof(ArenaHeader, doorbell),
      offsetof(ArenaHeader, slots_used), offsetof(ArenaHeader, wal_seq), offsetof(ArenaHeader, wal_seq_waiters),
      offsetof(ArenaHeader, flushed_seq), offsetof(ArenaHeader, flushed_waiters), offsetof(ArenaHeader, wal_spins),
      offsetof(ArenaHeader, entries_used),
      offsetof(ArenaHeader, lock), offsetof(ArenaHeader, removals), offsetof(ArenaHeader, free_entry), offsetof(ArenaHeader, databases_known),
      offsetof(ArenaHeader, mail_bits), offsetof(ArenaHeader, hint_head), offsetof(ArenaHeader, hints), offsetof(ArenaHeader, auxiliary_key), offsetof(ArenaHeader, auxiliary_ready),
      offsetof(ProcessSlot, mail), offsetof(ProcessSlot, entry), offsetof(ProcessSlot, blkno), offsetof(ProcessSlot, life), offsetof(Entry, next),
      offsetof(Entry, lock), offsetof(Entry, life), offsetof(Entry, shape), offsetof(Entry, limit),
      offsetof(Entry, first_chunk), offsetof(Entry, directory), offsetof(Entry, size), sizeof(Sample),
      sizeof(BlockSlots::Head), offsetof(ArenaHeader, epoch), offsetof(ArenaHeader, sample_offset),
      offsetof(ArenaHeader, agent_start_ticks), offsetof(ProcessSlot, start_ticks)};
  uint32_t hash = 2166136261u;
  for (const size_t fact : facts) hash = (hash ^ static_cast<uint32_t>(fact)) * 16777619u;
  return hash;
}
inline constexpr uint32_t kArenaVersion = arena_fingerprint();
static_assert(std::atomic<uint64_t>::is_always_lock_free && std::atomic<uint32_t>::is_always_lock_free);

class Arena {
 public:
  Arena() = default;
  explicit Arena(void* base) : base_(static_cast<char*>(base)) {}

  // Fills in the header of a zeroed mapping of mapping_bytes(): `bytes` are for files and cells.
  static void format(void* base, uint64_t bytes, uint32_t block_slots, uint32_t wal_segment_bytes);
  static uint64_t mapping_bytes(uint64_t bytes, uint32_t block_slots);

  explicit operator bool() const { return base_ != nullptr; }
  ArenaHeader& header() const { return *reinterpret_cast<ArenaHeader*>(base_); }
  ProcessSlot& slot(uint32_t index) const { return at<ProcessSlot>(header().slots_offset, index); }
  Entry& entry(uint32_t index) const { return at<Entry>(header().entries_offset, index); }
  Sample& sample() const { return at<Sample>(header().sample_offset, 0); }
  BlockSlots block_slots() const { return {base_ + header().block_slots_offset, header().block_slot_count}; }
  // There is something to do for a worker of the agent.
  void ring_doorbell() const {
    header().doorbell.fetch_add(1);
    if (header().workers_asleep.load() != 0) futex_wake(header().doorbell, 1);
  }

  // Of an odd life when the file is being removed, or was not there: look again. find_or_add: none only when the arena is full.
  EntryRef find(const EntryKey& key) const;
  EntryRef find_or_add(const EntryKey& key) const;
  // Whether the entry still stands for the same. Never for what was found while it was removed: its life stays until the entry
  // serves another one, but not what it had.
  bool is_alive(EntryRef ref) const {
    return ref.life % 2 == 0 && entry(ref.index).life.load(std::memory_order_acquire) == ref.life;
  }
  // What an entry stands for now; no ref: for nothing.
  struct Named {
    EntryRef ref;
    EntryKey key;
  };
  Named named(uint32_t index) const;
  uint32_t flags_of(const EntryKey& key) const;  // 0 if there is no such entry
  // Whether all files of its database have entries, so that what has none does not exist. Entries of databases stay.
  bool is_database_known(const EntryKey& of) const;
  // A fork of an unlogged relation, but not its init fork.
  bool is_unlogged(EntryKey file) const;

  // In bytes. A file that was removed has none, and gets none.
  uint32_t size(EntryRef file) const {
    const uint64_t both = entry(file.index).size.load(std::memory_order_acquire);
    return both >> 32 == file.life ? static_cast<uint32_t>(both) : 0;
  }
  void raise_size(EntryRef file, uint32_t bytes) const;
  // Under the entry's lock, or before anybody knows the file.
  void set_size(EntryRef file, uint32_t bytes) const { entry(file.index).size.store(uint64_t{file.life} << 32 | bytes); }

  // Gives the entry to other names, and its chunks and directory to other files. Its life is odd, every cell was discarded
  // since, and nobody else frees it.
  void free(uint32_t index) const;

  // The cell of a block; null if its chunk is untouched or folded. touch: null only when the arena is full, or
  // blkno lies beyond a segment.
  BlockCell* cell(const Entry& entry, uint32_t blkno) const;
  BlockCell* touch_cell(Entry& entry, uint32_t blkno) const;
  // The word was this block's, if the entry's life is the same afterwards. touch: with a cell, as touch_cell.
  SeenBlock look(const Entry& entry, uint32_t blkno) const;
  SeenBlock touch(Entry& entry, uint32_t blkno) const;
  // Under the entry's lock, both. fold: gives a chunk away, all of whose cells the caller holds; its blocks are absent.
  // forget_folded: they are untouched instead. False: the chunk has cells.
  void fold(Entry& entry, uint32_t chunk) const { free_chunk(*place(entry, chunk), kFoldedChunk); }
  bool forget_folded(Entry& entry, uint32_t chunk) const;
  BlockCell* chunk_cells(uint32_t unit) const { return &at<BlockCell>(header().units_offset, uint64_t{unit} * kChunkBlocks); }

  uint64_t bytes_used() const;
  // How much of the scarcer of entries and units is used, in percent.
  uint32_t percent_used() const;

 private:
  template <typename T>
  T& at(uint64_t offset, uint64_t index) const {
    return *reinterpret_cast<T*>(base_ + offset + index * sizeof(T));
  }
  std::atomic<uint32_t>& head(const EntryKey& key) const;
  std::atomic<uint32_t>& directory_slot(uint32_t unit, uint32_t chunk) const;
  std::atomic<uint32_t>* place(const Entry& entry, uint32_t chunk) const;  // of a chunk's unit; null: there is none yet
  uint32_t unit_of(const Entry& entry, uint32_t blkno) const;
  BlockCell* add_cell(Entry& entry, uint32_t blkno) const;
  // Under the lock.
  uint32_t take_entry() const;
  uint32_t take_new_units(uint32_t count) const;
  uint32_t take_chunk() const;
  uint32_t take_directory() const;
  void free_chunk(std::atomic<uint32_t>& slot, uint32_t instead = 0) const;

  char* base_ = nullptr;
};

// The agent's hold on a file's shape. False: somebody is changing it, or the file is gone.
class TriedShapeLock {
 public:
  TriedShapeLock(const Arena& arena, EntryRef file) : lock_(arena.entry(file.index).lock) {
    uint32_t nobody = 0;
    is_held_ = lock_.compare_exchange_strong(nobody, arena.header().agent_pid);
    is_alive_ = is_held_ && arena.is_alive(file);
  }
  ~TriedShapeLock() {
    if (is_held_) lock_.store(0);
  }
  TriedShapeLock(const TriedShapeLock&) = delete;
  TriedShapeLock& operator=(const TriedShapeLock&) = delete;
  explicit operator bool() const { return is_alive_; }

 private:
  std::atomic<uint32_t>& lock_;
  bool is_held_, is_alive_;
};

inline std::atomic<uint32_t>* Arena::place(const Entry& entry, uint32_t chunk) const {
  if (chunk == 0) return const_cast<std::atomic<uint32_t>*>(&entry.first_chunk);
  const uint32_t directory = entry.directory.load(std::memory_order_acquire);
  return directory == 0 || chunk >= kChunksPerFile ? nullptr : &directory_slot(directory, chunk);
}

inline uint32_t Arena::unit_of(const Entry& entry, uint32_t blkno) const {
  const std::atomic<uint32_t>* unit = place(entry, blkno / kChunkBlocks);
  return unit == nullptr ? 0 : unit->load();
}

inline BlockCell* Arena::cell(const Entry& entry, uint32_t blkno) const {
  const uint32_t unit = unit_of(entry, blkno);
  return unit == 0 || unit == kFoldedChunk ? nullptr : chunk_cells(unit) + blkno % kChunkBlocks;
}

inline SeenBlock Arena::look(const Entry& entry, uint32_t blkno) const {
  for (;;) {
    SeenBlock seen;
    const uint32_t unit = unit_of(entry, blkno);
    if (unit == kFoldedChunk) {
      seen.word = BlockWord().with(BlockState::kAbsent);
    } else if (unit != 0) {
      seen.cell = chunk_cells(unit) + blkno % kChunkBlocks;
      seen.word = {seen.cell->word.load()};
      seen.slot = seen.cell->slot.load();
      // The chunk may have been folded, and serve other blocks by now.
      if (unit_of(entry, blkno) != unit || seen.cell->word.load() != seen.word.raw) continue;
    }
    seen.side = side_of(blkno, entry.limit.load());
    return seen;
  }
}

inline BlockCell* Arena::touch_cell(Entry& entry, uint32_t blkno) const {
  BlockCell* known = cell(entry, blkno);
  return known != nullptr ? known : add_cell(entry, blkno);
}
inline std::atomic<uint32_t>& Arena::directory_slot(uint32_t unit, uint32_t chunk) const {
  return at<std::atomic<uint32_t>>(header().units_offset, uint64_t{unit} * (kUnitSize / 4) + chunk);
}

inline bool is_file(const EntryKey& key) { return key.kind == EntryKind::kRelFile || key.kind == EntryKind::kSlruFile; }
inline EntryKey file_key(const MappedPath& path) {
  if (path.kind == PathKind::kSlruFile) return {EntryKind::kSlruFile, path.sub, 0, 0, 0, path.segno};
  return {EntryKind::kRelFile, path.sub, path.spcnode, path.dbnode, path.relnode, path.segno};
}
inline EntryKey relation_key(uint32_t spcnode, uint32_t dbnode, uint32_t relnode) {
  return {EntryKind::kRelation, 0, spcnode, dbnode, relnode, 0};
}
inline EntryKey database_key(uint32_t spcnode, uint32_t dbnode) { return {EntryKind::kDatabase, 0, spcnode, dbnode, 0, 0}; }
// Block numbers of a fork count over its segments.
inline uint32_t first_blkno(const EntryKey& file) { return file.kind == EntryKind::kSlruFile ? 0 : file.segno * kSegmentBlocks; }
MappedPath path_of(const EntryKey& key);

}  // namespace helium::vfs
