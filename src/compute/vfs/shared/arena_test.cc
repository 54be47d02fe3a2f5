#include "compute/vfs/shared/arena.h"

#include <gtest/gtest.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include <atomic>
#include <set>
#include <thread>
#include <vector>

namespace helium::vfs {
namespace {

class ArenaTest : public ::testing::Test {
 protected:
  static constexpr uint64_t kBytes = uint64_t{16} << 20;
  void SetUp() override {
    base_ = mmap(nullptr, Arena::mapping_bytes(kBytes, 64), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    ASSERT_NE(base_, MAP_FAILED);
    Arena::format(base_, kBytes, 64, 16 << 20);
    arena_ = Arena(base_);
  }
  void TearDown() override { munmap(base_, Arena::mapping_bytes(kBytes, 64)); }

  void* base_ = nullptr;
  Arena arena_;
};

EntryKey file(uint32_t relnode) { return {EntryKind::kRelFile, 0, 1663, 5, relnode, 0}; }

TEST_F(ArenaTest, PartsAreConsecutiveAndFitInTheArena) {
  const ArenaHeader& header = arena_.header();
  EXPECT_EQ(header.magic, kArenaMagic);
  EXPECT_GE(header.heads_offset, header.slots_offset + kProcessSlots * sizeof(ProcessSlot));
  EXPECT_GE(header.entries_offset, header.heads_offset + header.bucket_count * 4);
  EXPECT_GE(header.units_offset, header.entries_offset + header.entry_count * sizeof(Entry));
  EXPECT_LE(header.units_offset + uint64_t{header.unit_count} * kUnitSize, kBytes);
}

TEST_F(ArenaTest, AnEntryIsFoundByItsWholeKey) {
  EXPECT_FALSE(arena_.find(file(1)));
  const EntryRef found = arena_.find_or_add(file(1));
  EXPECT_TRUE(found);
  EXPECT_EQ(arena_.find(file(1)), found);
  EXPECT_EQ(arena_.find_or_add(file(1)), found);
  EntryKey fork = file(1), segment = file(1);
  fork.sub = 2;
  segment.segno = 1;
  EXPECT_FALSE(arena_.find(fork));
  EXPECT_FALSE(arena_.find(segment));
  EXPECT_FALSE(arena_.find(relation_key(1663, 5, 1)));
}

TEST_F(ArenaTest, CellsOfAFileAreDistinctAndStable) {
  Entry& entry = arena_.entry(arena_.find_or_add(file(1)).index);
  EXPECT_EQ(arena_.cell(entry, 0), nullptr);
  std::set<BlockCell*> cells;
  for (const uint32_t blkno : {0u, 1u, 63u, 64u, 65u, 4096u, kSegmentBlocks - 1}) {
    BlockCell* cell = arena_.touch_cell(entry, blkno);
    ASSERT_NE(cell, nullptr);
    EXPECT_TRUE(cells.insert(cell).second);
    EXPECT_EQ(arena_.cell(entry, blkno), cell);
  }
  EXPECT_EQ(arena_.touch_cell(entry, kSegmentBlocks), nullptr);
  EXPECT_EQ(arena_.cell(entry, kSegmentBlocks), nullptr);
  EXPECT_EQ(arena_.cell(entry, UINT32_MAX), nullptr);
}

TEST_F(ArenaTest, FullArenaFailsAllocationAndStaysConsistent) {
  uint32_t relnode = 1;
  while (arena_.find_or_add(file(relnode))) ++relnode;
  EXPECT_FALSE(arena_.find_or_add(file(relnode + 1)));
  EXPECT_EQ(arena_.percent_used(), 100u);
  EXPECT_TRUE(arena_.find(file(1)));
  Entry& entry = arena_.entry(arena_.find(file(1)).index);
  Entry& other = arena_.entry(arena_.find(file(2)).index);
  uint32_t blkno = 0;
  while (blkno < kSegmentBlocks && arena_.touch_cell(entry, blkno) != nullptr) blkno += kChunkBlocks;
  for (uint32_t i = 0; i < kSegmentBlocks && arena_.touch_cell(other, i) != nullptr; i += kChunkBlocks) {
  }
  for (uint32_t i = 3; i < relnode; ++i) arena_.touch_cell(arena_.entry(arena_.find(file(i)).index), 0);
  Entry& late = arena_.entry(arena_.find(file(relnode - 1)).index);
  EXPECT_EQ(arena_.touch_cell(late, kSegmentBlocks - 1), nullptr);
  EXPECT_LE(arena_.bytes_used(), kBytes);
}

TEST_F(ArenaTest, UsageIsReportedBeforeTheArenaIsFull) {
  EXPECT_EQ(arena_.percent_used(), 0u);
  for (uint32_t i = 1; i <= arena_.header().entry_count / 2; ++i) arena_.find_or_add(file(i));
  EXPECT_GE(arena_.percent_used(), 50u);
  EXPECT_LE(arena_.percent_used(), 51u);
}

// When several threads add the same files and blocks concurrently, they all get the same entries and cells.
TEST_F(ArenaTest, RacingProcessesAgree) {
  constexpr int kThreads = 4;
  constexpr uint32_t kFiles = 300;
  std::vector<std::vector<std::pair<uint32_t, BlockCell*>>> snapshot(kThreads);
  std::vector<std::thread> threads;
  std::atomic<bool> go = false;
  for (int t = 0; t < kThreads; ++t)
    threads.emplace_back([&, t] {
      while (!go.load()) {
      }
      for (uint32_t i = 1; i <= kFiles; ++i) {
        const uint32_t index = arena_.find_or_add(file(i)).index;
        snapshot[static_cast<size_t>(t)].emplace_back(index, arena_.touch_cell(arena_.entry(index), 64 + i));
      }
    });
  go.store(true);
  for (std::thread& thread : threads) thread.join();
  for (const auto& other : snapshot) EXPECT_EQ(other, snapshot.front());
}

// Removes a file of which no block is held: makes its incarnation odd and frees its entry.
void remove(const Arena& arena, EntryRef ref) {
  arena.entry(ref.index).incarnation.fetch_add(1);
  arena.free(ref.index);
}

TEST_F(ArenaTest, MemoryOfARemovedFileIsReused) {
  const EntryRef old = arena_.find_or_add(file(1));
  Entry& entry = arena_.entry(old.index);
  entry.limit.store(7), entry.flags.store(kFlagLocal), arena_.set_size(old, 9);
  BlockCell* cells[] = {arena_.touch_cell(entry, 1), arena_.touch_cell(entry, 961)};
  const BlockWord last = begin_write({}, BlockOrigin::kLocal, pg::PageClass::kLogged).next;
  for (BlockCell* cell : cells) cell->word.store(last.raw), cell->stamp.store(4711);
  const uint64_t used = arena_.bytes_used();
  remove(arena_, old);
  EXPECT_FALSE(arena_.find(file(1)));
  EXPECT_FALSE(arena_.is_alive(old));
  EXPECT_FALSE(arena_.is_alive({old.index, old.incarnation + 1}))
      << "a reference obtained during the removal must not be valid";
  EXPECT_EQ(arena_.percent_used(), 0u);

  const EntryRef next = arena_.find_or_add(file(2));
  EXPECT_EQ(next.index, old.index);
  EXPECT_GT(next.incarnation, old.incarnation);
  EXPECT_EQ(next.incarnation % 2, 0u);
  EXPECT_EQ(entry.limit.load() + entry.flags.load() + static_cast<uint32_t>(entry.size.load()), 0u);
  EXPECT_EQ(arena_.cell(entry, 1), nullptr);
  EXPECT_EQ(arena_.cell(entry, 961), nullptr);
  for (const uint32_t blkno : {1u, 961u}) {
    const BlockCell* cell = arena_.touch_cell(entry, blkno);
    EXPECT_EQ(BlockWord{cell->word.load()}.state(), BlockState::kUntouched);
    EXPECT_GT(BlockWord{cell->word.load()}.generation(), last.generation())
        << "a reused cell must get a higher generation, so that its state word never repeats";
    EXPECT_EQ(cell->stamp.load(), 0u);
  }
  EXPECT_EQ(arena_.bytes_used(), used);
}

// Existing keys are always found while other entries in their hash buckets are added and removed. A reused entry never
// stands for two keys at once.
TEST_F(ArenaTest, EntriesAreFoundWhileOthersAreAddedAndRemoved) {
  constexpr uint32_t kStay = 2000, kRounds = 20000;
  for (uint32_t i = 1; i <= kStay; ++i) arena_.find_or_add(file(i));
  std::atomic<int> missing = 0, wrong = 0;
  std::atomic<bool> done = false;
  std::vector<std::thread> threads;
  for (uint32_t t = 0; t < 2; ++t)
    threads.emplace_back([&, t] {
      for (uint32_t i = 0; i < kRounds; ++i) {
        const EntryKey key = file(10000 + i * 2 + t);
        const EntryRef ref = arena_.find_or_add(key);
        arena_.touch_cell(arena_.entry(ref.index), i % 3 * 100);
        if (arena_.keyed_entry(ref.index).key != key || arena_.find(key) != ref) ++wrong;
        remove(arena_, ref);
      }
    });
  threads.emplace_back([&] {
    for (uint32_t i = 0; !done.load(); i = (i + 1) % kStay)
      if (!arena_.find(file(i + 1))) ++missing;
  });
  threads[0].join();
  threads[1].join();
  done.store(true);
  threads[2].join();
  EXPECT_EQ(missing.load(), 0);
  EXPECT_EQ(wrong.load(), 0);
  EXPECT_LE(arena_.header().entries_used.load(), kStay + 1 + 2);
}

// A process dies while it holds the arena's lock.
TEST_F(ArenaTest, TheLockOfADeadProcessIsTakenOver) {
  const pid_t child = fork();
  if (child == 0) _exit(pthread_mutex_lock(&arena_.header().lock));
  siginfo_t info{};
  ASSERT_EQ(waitid(P_PID, static_cast<id_t>(child), &info, WEXITED | WNOWAIT), 0);  // The child stays a zombie.
  EXPECT_TRUE(arena_.find_or_add(file(1)));
  ASSERT_EQ(pthread_mutex_trylock(&arena_.header().lock), 0);
  pthread_mutex_unlock(&arena_.header().lock);
  waitpid(child, nullptr, 0);
}

// These offsets must match the table in docs/formats/compute_shared_memory.md.
static_assert(offsetof(ArenaHeader, agent_pid) == 12 && offsetof(ArenaHeader, units_offset) == 48);
static_assert(offsetof(ArenaHeader, expect_parent) == 72 && offsetof(ArenaHeader, fence) == 128);
static_assert(offsetof(ArenaHeader, disk_full) == 136);
static_assert(offsetof(ArenaHeader, request_seq) == 192 && offsetof(ArenaHeader, wal_seq) == 256);
static_assert(offsetof(ArenaHeader, wal_insert_upto) == 280 && offsetof(ArenaHeader, wal_page_lsn) == 296);
static_assert(offsetof(ArenaHeader, flushed_seq) == 320 && offsetof(ArenaHeader, wal_syncs) == 344);
static_assert(offsetof(ArenaHeader, incomplete_seq) == 352 && offsetof(ArenaHeader, wal_spin_timeouts) == 376);
static_assert(offsetof(ArenaHeader, entries_used) == 384 && offsetof(ArenaHeader, free_entry) == 396);
static_assert(offsetof(ArenaHeader, entries_free) == 408 && offsetof(ArenaHeader, databases_known) == 416);
static_assert(offsetof(ArenaHeader, agent_start_ticks) == 96 && offsetof(ArenaHeader, lock) == 3264);
static_assert(offsetof(ProcessSlot, start_ticks) == 40);
static_assert(offsetof(ArenaHeader, mail_bits) == 448);
static_assert(offsetof(ArenaHeader, hint_head) == 960 && offsetof(ArenaHeader, hints) == 968);
static_assert(offsetof(ArenaHeader, auxiliary_key) == 3072 && offsetof(ArenaHeader, auxiliary_ready) == 3104);
static_assert(offsetof(ProcessSlot, mail) == 4 && offsetof(ProcessSlot, blkno) == 16 &&
              offsetof(ProcessSlot, incarnation) == 20);
static_assert(offsetof(ProcessSlot, hits) == 24 && offsetof(ProcessSlot, misses) == 32 &&
              BlockRange{5, 2}.packed() == 0x200005);
static_assert(offsetof(Entry, flags) == 24 && offsetof(Entry, resize_seq) == 36 && offsetof(Entry, size) == 56);

TEST(BlockWord, TheWorkedExampleOfTheDocument) {
  const BlockWord word{0x18000B};
  EXPECT_EQ(word.state(), BlockState::kPresent);
  EXPECT_EQ(word.pins(), 1u);
  EXPECT_TRUE(word.written());
  EXPECT_EQ(word.generation(), 1u);
}

TEST(MailWord, FieldsComeBack) {
  const MailWord word = MailWord::make(0xFFFF, MailState::kDone, 28);
  EXPECT_EQ(word.ticket(), 0xFFFF);
  EXPECT_EQ(word.state(), MailState::kDone);
  EXPECT_EQ(word.error(), 28);
}

}  // namespace
}  // namespace helium::vfs
