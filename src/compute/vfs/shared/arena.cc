#include "compute/vfs/shared/arena.h"

#include <errno.h>
#include <sched.h>
#include <signal.h>
#include <time.h>
#include <unistd.h>

#include "common/pg/rel.h"

namespace helium::vfs {
namespace {

uint64_t align_up(uint64_t value, uint64_t to) { return (value + to - 1) / to * to; }

uint32_t hash(const EntryKey& key) {
  uint64_t h = 0x9E3779B97F4A7C15;
  const auto mix = [&h](uint64_t value) {
    h ^= value;
    h *= 0xFF51AFD7ED558CCD;
    h ^= h >> 32;
  };
  mix(uint64_t{static_cast<uint8_t>(key.kind)} << 40 | uint64_t{key.sub} << 32 | key.segno);
  mix(uint64_t{key.spcnode} << 32 | key.dbnode);
  mix(key.relnode);
  return static_cast<uint32_t>(h);
}

// Guards the allocation and freeing of entries and units. It is held for less than a microsecond, with signals blocked,
// because a signal handler may open files or never return. Every step under the lock leaves the lists consistent, so a
// process that finds the owner dead can continue. Whatever the dead owner was allocating or freeing stays unused.
//
// The mutex is robust: the kernel marks it when its owner dies, before that process becomes a zombie. So no waiter
// depends on the owner being reaped, or has to check a pid. Waiters poll, so a killed waiter cannot lose a wakeup.
class ArenaLock {
 public:
  explicit ArenaLock(pthread_mutex_t& mutex) : mutex_(mutex) {
    sigset_t all;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &saved_mask_);
    const int saved_errno = errno;
    for (int round = 0;; ++round) {
      const int result = pthread_mutex_trylock(&mutex_);
      if (result == EOWNERDEAD) pthread_mutex_consistent(&mutex_);
      if (result == 0 || result == EOWNERDEAD) break;
      const timespec sleep_time{0, 50'000};
      if (round < kYields)
        sched_yield();
      else
        nanosleep(&sleep_time, nullptr);
    }
    errno = saved_errno;
  }
  ~ArenaLock() {
    pthread_mutex_unlock(&mutex_);
    pthread_sigmask(SIG_SETMASK, &saved_mask_, nullptr);
  }
  ArenaLock(const ArenaLock&) = delete;
  ArenaLock& operator=(const ArenaLock&) = delete;

  static void initialize(pthread_mutex_t& mutex) {
    pthread_mutexattr_t attributes;
    pthread_mutexattr_init(&attributes);
    pthread_mutexattr_setpshared(&attributes, PTHREAD_PROCESS_SHARED);
    pthread_mutexattr_setrobust(&attributes, PTHREAD_MUTEX_ROBUST);
    pthread_mutex_init(&mutex, &attributes);
    pthread_mutexattr_destroy(&attributes);
  }

 private:
  static constexpr int kYields = 16;
  pthread_mutex_t& mutex_;
  sigset_t saved_mask_;
};

}  // namespace

uint64_t Arena::mapping_bytes(uint64_t bytes, uint32_t block_slots) {
  return align_up(bytes, 4096) + align_up(sizeof(Sample), 4096) + BlockSlots::bytes_for(block_slots);
}

void Arena::format(void* base, uint64_t bytes, uint32_t block_slots, uint32_t wal_segment_bytes) {
  auto& header = *static_cast<ArenaHeader*>(base);
  // Entries get an eighth of the space, with one hash bucket per eight entries. Block cells get the remainder.
  uint64_t entries = bytes / 8 / sizeof(Entry);
  if (entries > (1u << 26)) entries = 1u << 26;
  uint32_t buckets = 1024;
  while (buckets < entries / 8) buckets *= 2;
  header.arena_bytes = bytes;
  header.bucket_count = buckets;
  header.entry_count = static_cast<uint32_t>(entries);
  header.slots_offset = kHeaderBytes;
  header.heads_offset = align_up(header.slots_offset + sizeof(ProcessSlot) * kProcessSlots, 4096);
  header.entries_offset = align_up(header.heads_offset + uint64_t{buckets} * 4, 4096);
  header.units_offset = align_up(header.entries_offset + entries * sizeof(Entry), 4096);
  header.unit_count = static_cast<uint32_t>((bytes - header.units_offset) / kUnitSize);
  header.sample_offset = align_up(bytes, 4096);
  header.block_slots_offset = header.sample_offset + align_up(sizeof(Sample), 4096);
  header.block_slot_count = block_slots;
  header.wal_segment_bytes = wal_segment_bytes;
  ArenaLock::initialize(header.lock);
  header.entries_used.store(1);
  header.units_used.store(1);
  header.version = kArenaVersion;
  header.magic = kArenaMagic;
}

std::atomic<uint32_t>& Arena::bucket_head(const EntryKey& key) const {
  return at<std::atomic<uint32_t>>(header().heads_offset, hash(key) & (header().bucket_count - 1));
}

// --- Lookup by key ---

EntryRef Arena::find(const EntryKey& key) const {
  const std::atomic<uint32_t>& removals = header().removals;
  for (;;) {
    const uint32_t before = removals.load(std::memory_order_acquire);
    uint32_t index = bucket_head(key).load(std::memory_order_acquire);
    // An entry may be removed from this hash bucket and reused meanwhile, and its `next` then leads into another
    // bucket. The search restarts after any removal.
    bool is_consistent = true;
    while (index != 0 && is_consistent) {
      const Entry& candidate = entry(index);
      const uint32_t incarnation = candidate.incarnation.load(std::memory_order_acquire);
      const bool matches = candidate.key.load() == key;
      is_consistent = candidate.incarnation.load(std::memory_order_acquire) == incarnation;
      if (matches && is_consistent) return {index, incarnation};
      index = candidate.next.load(std::memory_order_acquire);
      is_consistent = is_consistent && removals.load(std::memory_order_acquire) == before;
    }
    if (is_consistent && removals.load(std::memory_order_acquire) == before) return {};
  }
}

EntryRef Arena::find_or_add(const EntryKey& key) const {
  if (const EntryRef existing = find(key); existing && existing.incarnation % 2 == 0) return existing;
  const ArenaLock lock(header().lock);
  if (const EntryRef existing = find(key)) return existing;  // Another process added it first.
  const uint32_t index = allocate_entry();
  if (index == 0) return {};
  Entry& added = entry(index);
  const uint32_t incarnation = (added.incarnation.load() | 1) + 1;
  added.incarnation.store(incarnation - 1);
  added.key.store(key);
  added.flags.store(0);
  added.limit.store(0);
  set_size({index, incarnation}, 0);
  added.incarnation.store(incarnation);
  std::atomic<uint32_t>& first = bucket_head(key);
  added.next.store(first.load());
  first.store(index);
  return {index, incarnation};
}

Arena::KeyedEntry Arena::keyed_entry(uint32_t index) const {
  const Entry& candidate = entry(index);
  const uint32_t incarnation = candidate.incarnation.load(std::memory_order_acquire);
  const EntryKey key = candidate.key.load();
  const bool is_consistent = incarnation % 2 == 0 && key.kind != EntryKind::kNone &&
                             candidate.incarnation.load(std::memory_order_acquire) == incarnation;
  return is_consistent ? KeyedEntry{{index, incarnation}, key} : KeyedEntry{};
}

uint32_t Arena::flags_of(const EntryKey& key) const {
  for (;;) {
    const EntryRef ref = find(key);
    // An odd incarnation number means that the entry is being removed or is not initialized yet.
    if (!ref || ref.incarnation % 2 != 0) return 0;
    const uint32_t flags = entry(ref.index).flags.load(std::memory_order_acquire);
    if (entry(ref.index).incarnation.load(std::memory_order_acquire) == ref.incarnation) return flags;
  }
}

bool Arena::is_database_known(const EntryKey& key) const {
  const EntryRef database = find(database_key(key.spcnode, key.dbnode));
  // Once every database in storage has an entry, a database without one was either dropped or created on this compute,
  // so storage has no further files for it.
  if (!database) return header().databases_known.load(std::memory_order_acquire) != 0;
  return (entry(database.index).flags.load(std::memory_order_acquire) & (kFlagResolved | kFlagLocal)) != 0;
}

bool Arena::is_unlogged(EntryKey file) const {
  constexpr auto kInit = static_cast<uint8_t>(pg::Fork::kInit);
  if (file.kind != EntryKind::kRelFile || file.sub == kInit) return false;
  file.sub = kInit;
  file.segno = 0;
  return static_cast<bool>(find(file));
}

void Arena::raise_size(EntryRef file, uint32_t bytes) const {
  std::atomic<uint64_t>& size = entry(file.index).size;
  const uint64_t desired = uint64_t{file.incarnation} << 32 | bytes;
  uint64_t current = size.load();
  while (current >> 32 == file.incarnation && current < desired && !size.compare_exchange_weak(current, desired)) {
  }
}

// Not inlined, so that a debugger can stop a process here while it holds the lock.
[[gnu::noinline]] uint32_t Arena::allocate_entry() const {
  ArenaHeader& shared = header();
  if (const uint32_t index = shared.free_entry.load(); index != 0) {
    shared.free_entry.store(entry(index).next.load());
    shared.entries_free.fetch_sub(1);
    return index;
  }
  const uint32_t index = shared.entries_used.load();
  if (index >= shared.entry_count) return 0;
  shared.entries_used.store(index + 1);
  return index;
}

void Arena::free(uint32_t index) const {
  Entry& removed = entry(index);
  // A process that still uses the removed file may allocate a chunk concurrently. That chunk stays attached, with all
  // its blocks in the initial state, for the next user of this entry or directory.
  free_chunk(removed.first_chunk);
  const uint32_t directory = removed.directory.load();
  for (uint32_t chunk = 1; directory != 0 && chunk < kChunksPerFile; ++chunk)
    free_chunk(directory_slot(directory, chunk));

  const ArenaLock lock(header().lock);
  ArenaHeader& shared = header();
  if (directory != 0) {
    removed.directory.store(0);
    // Link the chunk directory into the free list through its element 0. That element is otherwise unused, because
    // Entry::first_chunk refers to chunk 0.
    directory_slot(directory, 0).store(shared.free_directory.load());
    shared.free_directory.store(directory);
    shared.units_free.fetch_add(kDirectoryUnits);
  }
  std::atomic<uint32_t>* link = &bucket_head(removed.key.load());
  while (link->load() != index && link->load() != 0) link = &entry(link->load()).next;
  if (link->load() == index) link->store(removed.next.load());
  // Count the removal before the entry's `next` is pointed at the free list. A concurrent find() that follows the new
  // `next` then sees the changed counter and restarts.
  shared.removals.fetch_add(1);
  removed.key.store({});
  removed.next.store(shared.free_entry.load());
  shared.free_entry.store(index);
  shared.entries_free.fetch_add(1);
}

// --- Cells ---

uint32_t Arena::allocate_new_units(uint32_t count) const {
  const uint32_t unit = header().units_used.load();
  if (unit > header().unit_count - count) return 0;
  header().units_used.store(unit + count);
  return unit;
}

uint32_t Arena::allocate_chunk() const {
  ArenaHeader& shared = header();
  const uint32_t unit = shared.free_chunk.load();
  if (unit == 0) return allocate_new_units(1);
  shared.free_chunk.store(chunk_cells(unit)->slot.exchange(0));
  shared.units_free.fetch_sub(1);
  return unit;
}

uint32_t Arena::allocate_directory() const {
  ArenaHeader& shared = header();
  const uint32_t unit = shared.free_directory.load();
  if (unit == 0) return allocate_new_units(kDirectoryUnits);
  shared.free_directory.store(directory_slot(unit, 0).load());
  shared.units_free.fetch_sub(kDirectoryUnits);
  return unit;
}

void Arena::free_chunk(std::atomic<uint32_t>& slot, uint32_t replacement) const {
  if (slot.load() == 0) return;
  const ArenaLock lock(header().lock);
  const uint32_t unit = slot.exchange(replacement);
  if (unit == kFoldedChunk) return;
  BlockCell* cells = chunk_cells(unit);
  for (uint32_t i = 0; i < kChunkBlocks; ++i) {
    cells[i].word.store(reset_for_reuse(BlockWord{cells[i].word.load()}).raw);
    cells[i].slot.store(0);
    cells[i].stamp.store(0);
  }
  cells->slot.store(header().free_chunk.load());
  header().free_chunk.store(unit);
  header().units_free.fetch_add(1);
}

BlockCell* Arena::add_cell(Entry& entry, uint32_t blkno) const {
  const uint32_t chunk = blkno / kChunkBlocks;
  if (chunk >= kChunksPerFile) return nullptr;
  const ArenaLock lock(header().lock);
  uint32_t directory = entry.directory.load();
  if (chunk != 0 && directory == 0) {
    directory = allocate_directory();
    if (directory == 0) return nullptr;
    entry.directory.store(directory);
  }
  std::atomic<uint32_t>& slot = chunk == 0 ? entry.first_chunk : directory_slot(directory, chunk);
  uint32_t unit = slot.load();
  if (const bool is_folded = unit == kFoldedChunk; is_folded || unit == 0) {
    unit = allocate_chunk();
    if (unit == 0) return nullptr;
    for (uint32_t i = 0; is_folded && i < kChunkBlocks; ++i) {
      std::atomic<uint64_t>& word = chunk_cells(unit)[i].word;
      word.store(end_evict({word.load()}).raw);
    }
    slot.store(unit);
  }
  return chunk_cells(unit) + blkno % kChunkBlocks;
}

BlockSnapshot Arena::touch_state(Entry& entry, uint32_t blkno) const {
  for (;;) {
    const BlockSnapshot snapshot = read_state(entry, blkno);
    if (snapshot.cell != nullptr || add_cell(entry, blkno) == nullptr) return snapshot;
  }
}

bool Arena::reset_folded_chunk(Entry& entry, uint32_t chunk) const {
  if (unit_of(entry, chunk * kChunkBlocks) == 0) return true;
  const ArenaLock lock(header().lock);
  uint32_t folded = kFoldedChunk;
  return chunk_link(entry, chunk)->compare_exchange_strong(folded, 0);
}

uint32_t Arena::percent_used() const {
  const auto percent = [](uint64_t used, uint64_t free, uint64_t capacity) {
    return used <= free ? 0u : static_cast<uint32_t>((used - free) * 100 / capacity);
  };
  const ArenaHeader& shared = header();
  const uint32_t entries = percent(shared.entries_used.load(), shared.entries_free.load(), shared.entry_count);
  const uint32_t units = percent(shared.units_used.load(), shared.units_free.load(), shared.unit_count);
  return entries > units ? entries : units;
}

uint64_t Arena::bytes_used() const {
  return header().entries_used.load() * sizeof(Entry) + uint64_t{header().units_used.load()} * kUnitSize;
}

MappedPath path_of(const EntryKey& key) {
  MappedPath path;
  path.sub = key.sub;
  path.spcnode = key.spcnode;
  path.dbnode = key.dbnode;
  path.relnode = key.relnode;
  path.segno = key.segno;
  switch (key.kind) {
    case EntryKind::kSlruFile: path.kind = PathKind::kSlruFile; break;
    case EntryKind::kRelFile: path.kind = PathKind::kRelFile; break;
    default: path.kind = PathKind::kRelDir; break;
  }
  return path;
}

}  // namespace helium::vfs
