// The arena is the memory that the agent and all PostgreSQL processes share (one memfd). It holds only metadata: which
// files exist, their sizes, and the state of each block.
//
// Layout (docs/formats/compute_shared_memory.md has the table with offsets):
//   header, 4 KiB     identity, fence, WAL words, request counter, offsets of the other parts
//   mail bitmap       one bit per process slot, set when the process has posted a request
//   process slots     64 bytes each: pid and mailbox
//   hash heads        u32 per bucket: first entry of the chain
//   entries           64 bytes each: files, relations, databases; entry 0 unused
//   units             1 KiB each: chunks of 64 block cells, and chunk directories (8 units); unit 0 unused
//   sample            the latest sample of PostgreSQL's transaction state (Sample)
//   block slots       owners, heat and free bits of the slots of cache/blocks (block_slots.h)
// The arena stores indexes instead of pointers, because each process may map it at a different address.
//
// The memory of a removed file is reused at once, without waiting for processes that still use the file. Memory keeps
// its type (entry, cell or directory), so such a process reads valid values of another file. It detects this by two
// counters that only increase:
// - An entry has an incarnation number. A file is identified by entry index and incarnation (EntryRef).
// - A cell's word has a generation, which keeps increasing when the cell is reused, so no word value occurs twice.
//
// Each block has a *cell*, which holds its state word (block_state.h). To lock a block, first read the cell's word,
// then check the incarnation, then compare-and-swap the word. If the incarnation was still the file's, the word also
// belonged to the file. If the swap succeeds, no other process has taken the cell since, and a removal of the file
// waits until the block is released. arena_model_test.cc explores the interleavings.
//
// Ownership: An Arena is a view of a mapping that it does not own. The mapping lasts for one run of a compute.
// Errors: Allocation in a full arena returns index 0 (entry or chunk), and the caller reports ENOSPC.
// Threads: Every mutable field is atomic. Allocating and freeing hold one short lock, with signals blocked. The code
// runs inside PostgreSQL, so it uses neither the heap nor exceptions.

#pragma once

#include <pthread.h>

#include <atomic>
#include <compare>
#include <cstddef>
#include <cstdint>
#include <optional>

#include "compute/vfs/shared/block_range.h"
#include "compute/vfs/shared/block_slots.h"
#include "compute/vfs/shared/block_state.h"
#include "compute/vfs/shared/outbox_state.h"
#include "compute/vfs/shared/path_map.h"
#include "compute/vfs/shared/process_identity.h"

namespace helium::vfs {

inline constexpr uint64_t kArenaMagic = 0x3153465648494C48;  // "HLIHVFS1" in memory order
inline constexpr uint32_t kBlockSize = 8192;
inline constexpr uint32_t kSegmentBlocks = 131072;  // RELSEG_SIZE: 1 GiB
inline constexpr uint32_t kSlruSegmentBlocks = 32;
inline constexpr uint32_t kProcessSlots = 4096;
inline constexpr uint32_t kChunkBlocks = 64;
inline constexpr uint32_t kUnitSize = 1024;
// A segment file has 2048 chunks. Its chunk directory holds a u32 for each of them, and so takes 8 KiB.
inline constexpr uint32_t kChunksPerFile = kSegmentBlocks / kChunkBlocks;
inline constexpr uint32_t kDirectoryUnits = kChunksPerFile * 4 / kUnitSize;

// --- Mailboxes ---
// A PostgreSQL process sends requests to the agent through its mailbox. The mailbox's state is one 32-bit word: request
// number (ticket) << 16 | errno of the response << 8 | MailState.
enum class MailState : uint8_t { kIdle = 0, kPosted = 1, kTaken = 2, kDone = 3 };
enum class MailKind : uint32_t {
  kResolve = 1,  // Look up all forks of the relation `entry`.
  // Fetch a range of blocks of the file `entry` from storage, or at least the first of them. The request's `blkno`
  // field holds BlockRange::packed(). EAGAIN means retry.
  kFetch = 2,
  kList = 3,       // Look up all relations of the database `entry`.
  kDiskSpace = 4,  // Free disk space so that a plain file can grow by `blkno` blocks. EAGAIN means retry soon.
  kTemporary = 5,  // Allow a temporary file to grow by `blkno` blocks (temporary_files.h). EAGAIN means retry soon.
  kFetchForBackup = 6,  // Like kFetch, but a block that storage does not have gives ENOENT and is not logged.
  kWalToRead = 8,       // Fetch the WAL segment whose number is in the `blkno` field (wal_request.h).
  kWalToArchive = 9,
  // Free space for one block in the cache. The `blkno` field holds the request's SlotPriority. EAGAIN means retry soon.
  kSlot = 16,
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
  std::atomic<uint32_t> pid;   // The owning process, or 0 if the slot is free.
  std::atomic<uint32_t> mail;  // A MailWord. The owner waits on it as a futex.
  std::atomic<uint32_t> kind;  // MailKind. This field, `entry`, `blkno` and `incarnation` describe the posted request.
  std::atomic<uint32_t> entry;
  std::atomic<uint32_t> blkno;
  std::atomic<uint32_t> incarnation;  // Incarnation of `entry`.
  // Cache hits and misses, in blocks, of all processes that have used this slot. Only the current owner updates them.
  std::atomic<uint64_t> hits, misses;
  std::atomic<uint64_t> start_ticks;  // Owner's start time (process_identity.h), or 0 while the owner changes.

  ProcessIdentity owner() const { return {pid.load(), start_ticks.load()}; }
  // Frees the slot if `owner_pid` still has it.
  void release(uint32_t owner_pid) {
    if (pid.load() != owner_pid) return;
    start_ticks.store(0);
    pid.compare_exchange_strong(owner_pid, 0);
  }
};
static_assert(sizeof(ProcessSlot) == 64);

// --- Entries ---
enum class EntryKind : uint8_t { kNone = 0, kRelFile = 1, kSlruFile = 2, kRelation = 3, kDatabase = 4 };
struct EntryKey {
  EntryKind kind{};
  uint8_t sub = 0;  // The fork number of a relation file, or the pg::SlruKind of an SLRU file.
  uint32_t spcnode = 0;
  uint32_t dbnode = 0;
  uint32_t relnode = 0;
  uint32_t segno = 0;
  friend bool operator==(const EntryKey&, const EntryKey&) = default;
};

// An EntryKey that may be read while it changes. A loaded key is consistent if the entry's incarnation was the same
// before and after the load.
class SharedKey {
 public:
  EntryKey load() const {
    const uint32_t kind_and_sub = words_[0].load(std::memory_order_acquire);
    return {static_cast<EntryKind>(kind_and_sub & 0xFF), static_cast<uint8_t>(kind_and_sub >> 8),
            words_[1].load(std::memory_order_acquire),   words_[2].load(std::memory_order_acquire),
            words_[3].load(std::memory_order_acquire),   words_[4].load(std::memory_order_acquire)};
  }
  void store(const EntryKey& key) {
    const uint32_t words[] = {uint32_t{key.sub} << 8 | static_cast<uint32_t>(key.kind), key.spcnode, key.dbnode,
                              key.relnode, key.segno};
    for (int i = 0; i < 5; ++i) words_[i].store(words[i], std::memory_order_release);
  }

 private:
  std::atomic<uint32_t> words_[5];
};

// Refers to one incarnation of an entry, and so to one particular file, relation or database.
struct EntryRef {
  uint32_t index = 0;  // 0 means no entry.
  uint32_t incarnation = 0;
  explicit operator bool() const { return index != 0; }
  friend auto operator<=>(const EntryRef&, const EntryRef&) = default;
};

// All forks of the relation, or all relations of the database, have been looked up in storage.
inline constexpr uint32_t kFlagResolved = 1;
// The file or database was created on this compute, so it is not looked up in storage.
inline constexpr uint32_t kFlagLocal = 2;
// The file is the main fork of an unlogged relation, and was created from that relation's init fork.
inline constexpr uint32_t kFlagUnlogged = 4;
inline constexpr uint32_t kFlagHasFile = 8;     // The file's name exists in the cache directory.
inline constexpr uint32_t kFlagInStorage = 16;  // Storage is known to have blocks of this locally created file.

// Stored instead of a unit index for a *folded* chunk, whose cells were freed because all of its 64 blocks are only in
// storage (chunk_folding.h).
inline constexpr uint32_t kFoldedChunk = UINT32_MAX;

struct alignas(64) Entry {
  SharedKey key;               // Constant during an incarnation. The kind is kNone if the entry is free.
  std::atomic<uint32_t> next;  // Next entry in the hash bucket.
  std::atomic<uint32_t> flags;
  std::atomic<uint32_t> lock;  // Pid of the process that creates, truncates or removes the file, or 0.
  // Incarnation number. It is odd while the entry is being removed or is free. A descriptor of an earlier incarnation
  // is stale.
  std::atomic<uint32_t> incarnation;
  std::atomic<uint32_t> resize_seq;  // Odd while the file is being truncated or removed. Readers wait meanwhile.
  // Blocks with a number below `limit` can be fetched from storage. Later blocks are zeros until they are written. The
  // value only decreases.
  std::atomic<uint32_t> limit;
  // Index of the arena unit (1 KiB) that holds the states of the file's blocks 0..63.
  std::atomic<uint32_t> first_chunk;
  // Index of the first arena unit of the file's chunk directory: an array with the unit index (u32) of each further
  // chunk of 64 blocks.
  std::atomic<uint32_t> directory;
  // The file's size in bytes, in the low 32 bits. The high 32 bits hold `incarnation`, so that a late update for a
  // removed file cannot change the size of the file that reuses this entry.
  std::atomic<uint64_t> size;
};
static_assert(sizeof(Entry) == 64);

struct BlockCell {
  std::atomic<uint64_t> word;  // BlockWord
  // For a cached block, its slot in the blocks file. For an evicted block, the value that the cache's eviction counter
  // had when this block was evicted.
  std::atomic<uint32_t> slot;
  // For a block that PostgreSQL has written, the epoch (a coarse logical time, write_clock.h) of the last write. For
  // any other block, the number of its residue (what eviction saved because storage's page lacks it, residues.h), or 0
  // if it has none.
  std::atomic<uint32_t> stamp;
};
static_assert(sizeof(BlockCell) * kChunkBlocks == kUnitSize);

// A snapshot of a block's state.
struct BlockSnapshot {
  BlockCell* cell = nullptr;  // Null if the block's chunk was never allocated, or was freed by folding.
  BlockWord word;
  uint32_t slot = 0;
  BlockOrigin side{};

  ReadPlan plan() const { return plan_read(word, side); }
  bool compare_and_swap(BlockWord next) const {
    uint64_t raw = word.raw;
    return cell->word.compare_exchange_strong(raw, next.raw);
  }
};

// PostgreSQL's running transactions and end of WAL at some moment after the epoch was incremented (write_clock.h). The
// sample is consistent while `epoch` equals the epoch in the header.
struct Sample {
  std::atomic<uint32_t> epoch;
  std::atomic<uint32_t> claimed;  // The epoch for which a process has claimed the right to write the sample.
  std::atomic<uint64_t> lsn;
  std::atomic<uint32_t> oldest_xid;  // 0 during recovery.
  std::atomic<uint32_t> count;
  std::atomic<uint64_t> running[kProcessSlots];
};

struct ArenaHeader {
  uint64_t magic;
  uint32_t version;
  uint32_t agent_pid;
  uint64_t arena_bytes;
  uint64_t slots_offset, heads_offset, entries_offset, units_offset;
  // The numbers of hash buckets, entries and 1 KiB units that the arena has space for.
  uint32_t bucket_count, entry_count, unit_count;
  uint32_t wal_segment_bytes;
  uint32_t expect_parent;
  uint32_t block_slot_count;  // The maximum number of 8 kB slots in the blocks file.
  uint64_t sample_offset, block_slots_offset;
  uint64_t agent_start_ticks;  // The agent's start time in clock ticks since boot, to detect a reused pid.

  alignas(64) std::atomic<uint32_t> fence;  // If nonzero, every process must terminate itself.
  std::atomic<uint32_t>
      interception_verified;        // Nonzero once a postgres process has verified that its calls are intercepted.
  std::atomic<uint32_t> disk_full;  // Nonzero while the WAL reserve is incomplete. The cache does not grow then.
  // A coarse logical clock (write_clock.h). Each write of a block records the current value. The agent increments it to
  // request a new Sample from PostgreSQL.
  std::atomic<uint32_t> epoch;
  std::atomic<uint32_t>
      task_runner_pids[2];                // The WAL writer and the background writer. SIGURG makes them check for work.
  std::atomic<uint32_t> flush_requested;  // Nonzero while a backend waits for the WAL writer to flush all WAL.

  alignas(64) std::atomic<uint32_t> request_seq;  // Incremented for each request. The agent's workers wait on it.
  std::atomic<uint32_t> workers_asleep;
  std::atomic<uint32_t> slots_used;  // Number of leading process slots that have ever been used.

  alignas(64) std::atomic<uint64_t> wal_seq;  // Number of writes to WAL.
  std::atomic<uint64_t> wal_written_upto;
  std::atomic<uint32_t> wal_seq_waiters;  // Nonzero while the agent sleeps on its wakeup eventfd (wal_channel.h).
  std::atomic<uint64_t> wal_insert_upto;  // PostgreSQL's WAL insert LSN, read just before the latest WAL write.
  // Address of the last written page in PostgreSQL's WAL buffers, or 0 if unknown.
  std::atomic<uint64_t> wal_page_address;
  std::atomic<uint64_t> wal_page_lsn;
  // The number of the latest WAL write (counted by `wal_seq`) that the agent has reported as durable. Processes in
  // fdatasync wait on its low 32 bits as a futex.
  alignas(64) std::atomic<uint64_t> flushed_seq;
  std::atomic<uint64_t> requested_flush_seq;
  std::atomic<uint32_t> flushed_waiters;
  std::atomic<uint64_t> wal_syncs;
  // The number of the latest WAL write (counted by `wal_seq`) that left a record incomplete which a flush may need. The
  // process that waits in fdatasync then writes the last WAL page again.
  std::atomic<uint64_t> incomplete_seq;
  std::atomic<uint32_t> spin_micros;  // How long a commit may spin before it sleeps.
  std::atomic<uint64_t> wal_spins, wal_spin_timeouts;

  alignas(64) std::atomic<uint32_t> entries_used;  // Number of leading entries that have ever been used.
  std::atomic<uint32_t> units_used;
  std::atomic<uint32_t> removals;  // Counts entries removed from hash buckets. A search restarts if this changes.
  std::atomic<uint32_t> free_entry, free_chunk, free_directory;  // Heads of the free lists.
  std::atomic<uint32_t> entries_free, units_free;                // Numbers of entries and units on the free lists.
  std::atomic<uint32_t> databases_known;  // Nonzero once every database that storage had at startup has an entry.

  alignas(64) std::atomic<uint64_t> mail_bits[kProcessSlots / 64];

  // A ring buffer of prefetch hints for the agent. A hint is the file's entry index << 32 | BlockRange::packed(), and 0
  // marks an unused element. Hints are lost when the ring is full. A hint with an empty range reports that a scan has
  // read the block BlockRange::first, which had kReadaheadMark, so the agent should continue the readahead.
  static constexpr uint32_t kHints = 256;
  alignas(64) std::atomic<uint32_t> hint_head;
  std::atomic<uint64_t> hints[kHints];

  // The key that signs auxiliary files (common/pg/files/auxiliary_file.h). The agent writes it before PostgreSQL
  // starts.
  alignas(64) std::byte auxiliary_key[32];
  std::atomic<uint32_t> auxiliary_ready;  // Nonzero once auxiliary_key is set.

  alignas(64) OutboxState outbox;

  // Bytes that may be written to temporary files without a request to the agent.
  alignas(64) std::atomic<int64_t> temporary_credit;

  // Held while entries and units are allocated or freed. The mutex is robust and shared between processes.
  alignas(64) pthread_mutex_t lock;
};
inline constexpr uint64_t kHeaderBytes = 4096;
static_assert(sizeof(ArenaHeader) <= kHeaderBytes);

// Returns a hash (FNV-1a) of the layout, which serves as the arena's version and changes automatically with the layout.
// The agent and the library must agree on every offset. Otherwise one of them would read block states from the wrong
// place and return missing blocks as zeros.
constexpr uint32_t arena_fingerprint() {
  const size_t layout_values[] = {kProcessSlots,
                                  kChunkBlocks,
                                  kUnitSize,
                                  kDirectoryUnits,
                                  sizeof(ArenaHeader),
                                  sizeof(ProcessSlot),
                                  sizeof(Entry),
                                  sizeof(BlockCell),
                                  offsetof(ProcessSlot, hits),
                                  offsetof(ArenaHeader, slots_offset),
                                  offsetof(ArenaHeader, bucket_count),
                                  offsetof(ArenaHeader, wal_insert_upto),
                                  offsetof(ArenaHeader, wal_page_lsn),
                                  offsetof(ArenaHeader, incomplete_seq),
                                  offsetof(ArenaHeader, fence),
                                  offsetof(ArenaHeader, disk_full),
                                  offsetof(ArenaHeader, request_seq),
                                  offsetof(ArenaHeader, slots_used),
                                  offsetof(ArenaHeader, wal_seq),
                                  offsetof(ArenaHeader, wal_seq_waiters),
                                  offsetof(ArenaHeader, flushed_seq),
                                  offsetof(ArenaHeader, flushed_waiters),
                                  offsetof(ArenaHeader, wal_spins),
                                  offsetof(ArenaHeader, entries_used),
                                  offsetof(ArenaHeader, lock),
                                  offsetof(ArenaHeader, removals),
                                  offsetof(ArenaHeader, free_entry),
                                  offsetof(ArenaHeader, databases_known),
                                  offsetof(ArenaHeader, mail_bits),
                                  offsetof(ArenaHeader, hint_head),
                                  offsetof(ArenaHeader, hints),
                                  offsetof(ArenaHeader, auxiliary_key),
                                  offsetof(ArenaHeader, auxiliary_ready),
                                  offsetof(ProcessSlot, mail),
                                  offsetof(ProcessSlot, entry),
                                  offsetof(ProcessSlot, blkno),
                                  offsetof(ProcessSlot, incarnation),
                                  offsetof(Entry, next),
                                  offsetof(Entry, lock),
                                  offsetof(Entry, incarnation),
                                  offsetof(Entry, resize_seq),
                                  offsetof(Entry, limit),
                                  offsetof(Entry, first_chunk),
                                  offsetof(Entry, directory),
                                  offsetof(Entry, size),
                                  sizeof(Sample),
                                  sizeof(BlockSlots::Head),
                                  offsetof(ArenaHeader, epoch),
                                  offsetof(ArenaHeader, sample_offset),
                                  offsetof(ArenaHeader, agent_start_ticks),
                                  offsetof(ProcessSlot, start_ticks)};
  uint32_t hash = 2166136261u;
  for (const size_t value : layout_values) hash = (hash ^ static_cast<uint32_t>(value)) * 16777619u;
  return hash;
}
inline constexpr uint32_t kArenaVersion = arena_fingerprint();
static_assert(std::atomic<uint64_t>::is_always_lock_free && std::atomic<uint32_t>::is_always_lock_free);

class Arena {
 public:
  Arena() = default;
  explicit Arena(void* base) : base_(static_cast<char*>(base)) {}

  // Initializes the header of a zeroed mapping of size mapping_bytes(). `bytes` is the space for files and cells.
  static void format(void* base, uint64_t bytes, uint32_t block_slots, uint32_t wal_segment_bytes);
  static uint64_t mapping_bytes(uint64_t bytes, uint32_t block_slots);

  explicit operator bool() const { return base_ != nullptr; }
  ArenaHeader& header() const { return *reinterpret_cast<ArenaHeader*>(base_); }
  ProcessSlot& slot(uint32_t index) const { return at<ProcessSlot>(header().slots_offset, index); }
  Entry& entry(uint32_t index) const { return at<Entry>(header().entries_offset, index); }
  Sample& sample() const { return at<Sample>(header().sample_offset, 0); }
  BlockSlots block_slots() const { return {base_ + header().block_slots_offset, header().block_slot_count}; }
  // Notifies a worker of the agent that there is work.
  void notify_workers() const {
    header().request_seq.fetch_add(1);
    if (header().workers_asleep.load() != 0) futex_wake(header().request_seq, 1);
  }

  // Look up an entry by key. If the result has an odd incarnation, the entry is being removed or is not ready yet, and
  // the caller must retry. find_or_add() returns no entry only when the arena is full.
  EntryRef find(const EntryKey& key) const;
  EntryRef find_or_add(const EntryKey& key) const;
  // Returns whether the entry still has the incarnation in `ref`. Always returns false for an odd incarnation: a
  // removed entry keeps that number until it is reused, but its contents are already gone.
  bool is_alive(EntryRef ref) const {
    return ref.incarnation % 2 == 0 && entry(ref.index).incarnation.load(std::memory_order_acquire) == ref.incarnation;
  }
  // The current incarnation and key of an entry. `ref` is empty if the entry is not in use.
  struct KeyedEntry {
    EntryRef ref;
    EntryKey key;
  };
  KeyedEntry keyed_entry(uint32_t index) const;
  uint32_t flags_of(const EntryKey& key) const;  // Returns 0 if there is no such entry.
  // Returns whether all files in the database of `key` have entries, so that a file without an entry does not exist.
  // Entries of databases are never freed.
  bool is_database_known(const EntryKey& key) const;
  // Returns whether `file` is a fork of an unlogged relation other than its init fork.
  bool is_unlogged(EntryKey file) const;

  // Returns the file's size in bytes. A removed file has size 0, and its size can no longer be raised.
  uint32_t size(EntryRef file) const {
    const uint64_t packed = entry(file.index).size.load(std::memory_order_acquire);
    return packed >> 32 == file.incarnation ? static_cast<uint32_t>(packed) : 0;
  }
  void raise_size(EntryRef file, uint32_t bytes) const;
  // Sets the file's size. The caller must hold Entry::lock, unless no other process knows the file yet.
  void set_size(EntryRef file, uint32_t bytes) const {
    entry(file.index).size.store(uint64_t{file.incarnation} << 32 | bytes);
  }

  // Frees an entry with its chunks and directory for reuse. The entry's incarnation must be odd, every cell must have
  // been discarded since it became odd, and no other caller may free the same entry.
  void free(uint32_t index) const;

  // Return the cell of a block. cell() returns null if the chunk was never allocated or was freed by fold().
  // touch_cell() allocates the chunk, and returns null only if the arena is full or blkno lies beyond a segment.
  BlockCell* cell(const Entry& entry, uint32_t blkno) const;
  BlockCell* touch_cell(Entry& entry, uint32_t blkno) const;
  // Return a snapshot of a block. It belongs to the caller's file only if the entry's incarnation is unchanged
  // afterwards. touch_state() also allocates the cell, like touch_cell().
  BlockSnapshot read_state(const Entry& entry, uint32_t blkno) const;
  BlockSnapshot touch_state(Entry& entry, uint32_t blkno) const;
  // fold() frees a chunk and records that all its blocks are absent. The caller must have set all of its blocks to
  // kFilling, so that no other process uses them. reset_folded_chunk() returns the blocks of a folded chunk to their
  // initial state (kUntouched), and returns false if the chunk has cells. Both require the entry's lock.
  void fold(Entry& entry, uint32_t chunk) const { free_chunk(*chunk_link(entry, chunk), kFoldedChunk); }
  bool reset_folded_chunk(Entry& entry, uint32_t chunk) const;
  BlockCell* chunk_cells(uint32_t unit) const {
    return &at<BlockCell>(header().units_offset, uint64_t{unit} * kChunkBlocks);
  }

  uint64_t bytes_used() const;
  // Returns the percentage of entries or of units in use, whichever is higher.
  uint32_t percent_used() const;

 private:
  template <typename T>
  T& at(uint64_t offset, uint64_t index) const {
    return *reinterpret_cast<T*>(base_ + offset + index * sizeof(T));
  }
  std::atomic<uint32_t>& bucket_head(const EntryKey& key) const;
  std::atomic<uint32_t>& directory_slot(uint32_t unit, uint32_t chunk) const;
  // Returns the field (Entry::first_chunk or an element of the chunk directory) that holds the unit index of the file's
  // chunk number `chunk`. Returns null if that field does not exist.
  std::atomic<uint32_t>* chunk_link(const Entry& entry, uint32_t chunk) const;
  uint32_t unit_of(const Entry& entry, uint32_t blkno) const;
  BlockCell* add_cell(Entry& entry, uint32_t blkno) const;
  // The allocate functions require the arena's lock.
  uint32_t allocate_entry() const;
  uint32_t allocate_new_units(uint32_t count) const;
  uint32_t allocate_chunk() const;
  uint32_t allocate_directory() const;
  void free_chunk(std::atomic<uint32_t>& slot, uint32_t replacement = 0) const;

  char* base_ = nullptr;
};

// Tries to lock a file against creation, truncation and removal on behalf of the agent, without waiting. Converts to
// false if another process holds the lock or the file has been removed.
class TryResizeLock {
 public:
  TryResizeLock(const Arena& arena, EntryRef file) : lock_(arena.entry(file.index).lock) {
    uint32_t unlocked = 0;
    is_held_ = lock_.compare_exchange_strong(unlocked, arena.header().agent_pid);
    is_alive_ = is_held_ && arena.is_alive(file);
  }
  ~TryResizeLock() {
    if (is_held_) lock_.store(0);
  }
  TryResizeLock(const TryResizeLock&) = delete;
  TryResizeLock& operator=(const TryResizeLock&) = delete;
  explicit operator bool() const { return is_alive_; }

 private:
  std::atomic<uint32_t>& lock_;
  bool is_held_, is_alive_;
};

inline std::atomic<uint32_t>* Arena::chunk_link(const Entry& entry, uint32_t chunk) const {
  if (chunk == 0) return const_cast<std::atomic<uint32_t>*>(&entry.first_chunk);
  const uint32_t directory = entry.directory.load(std::memory_order_acquire);
  return directory == 0 || chunk >= kChunksPerFile ? nullptr : &directory_slot(directory, chunk);
}

inline uint32_t Arena::unit_of(const Entry& entry, uint32_t blkno) const {
  const std::atomic<uint32_t>* unit = chunk_link(entry, blkno / kChunkBlocks);
  return unit == nullptr ? 0 : unit->load();
}

inline BlockCell* Arena::cell(const Entry& entry, uint32_t blkno) const {
  const uint32_t unit = unit_of(entry, blkno);
  return unit == 0 || unit == kFoldedChunk ? nullptr : chunk_cells(unit) + blkno % kChunkBlocks;
}

inline BlockSnapshot Arena::read_state(const Entry& entry, uint32_t blkno) const {
  for (;;) {
    BlockSnapshot snapshot;
    const uint32_t unit = unit_of(entry, blkno);
    if (unit == kFoldedChunk) {
      snapshot.word = BlockWord().with(BlockState::kAbsent);
    } else if (unit != 0) {
      snapshot.cell = chunk_cells(unit) + blkno % kChunkBlocks;
      snapshot.word = {snapshot.cell->word.load()};
      snapshot.slot = snapshot.cell->slot.load();
      // Retry if the block's state has changed, or if its chunk was freed (by fold()) and possibly reused for other
      // blocks, while the cell was being read.
      if (unit_of(entry, blkno) != unit || snapshot.cell->word.load() != snapshot.word.raw) continue;
    }
    snapshot.side = origin_of(blkno, entry.limit.load());
    return snapshot;
  }
}

inline BlockCell* Arena::touch_cell(Entry& entry, uint32_t blkno) const {
  BlockCell* existing = cell(entry, blkno);
  return existing != nullptr ? existing : add_cell(entry, blkno);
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
inline EntryKey database_key(uint32_t spcnode, uint32_t dbnode) {
  return {EntryKind::kDatabase, 0, spcnode, dbnode, 0, 0};
}
// Returns the number of the file's first block within its fork. Block numbers continue across segments.
inline uint32_t first_blkno(const EntryKey& file) {
  return file.kind == EntryKind::kSlruFile ? 0 : file.segno * kSegmentBlocks;
}
MappedPath path_of(const EntryKey& key);

}  // namespace helium::vfs
