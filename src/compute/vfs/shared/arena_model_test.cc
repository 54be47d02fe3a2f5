// Goal: The arena memory of a removed file can be reused at once, and a process that still uses the removed file does
// no harm. A read returns the bytes of its own file or an error, a fill finds its own file, and no block of another
// file changes its state. Also, a lookup always finds a key that exists throughout the lookup.
// Method: Explicit-state searches, as in block_state_test.cc. Each step of an actor is one atomic action, and the steps
// follow the production code. The same searches must find deliberately injected bugs.

#include <gtest/gtest.h>

#include <algorithm>
#include <cstring>
#include <string>
#include <vector>

#include "compute/vfs/shared/block_state.h"
#include "compute/vfs/testing/state_search.h"

namespace helium::vfs {
namespace {

enum class ReuseBug {
  kNone,
  // The entry's incarnation is checked only at the start of a call, and not again after reading the block's state word.
  kIncarnationNotRechecked,
  kIncarnationReused,   // The entry is reused with the same incarnation.
  kGenerationReset,     // Freeing a chunk resets the generations of its blocks, so earlier state words can recur.
  kHeldChunkFreed,      // A chunk is freed while a process is still filling or writing one of its blocks.
  kFillFindsCellAgain,  // A fill finds its cell through the entry again, instead of using the saved cell.
};

// One entry is used first for file A and later for file B. Storage has both files, with one block each. There are two
// chunks of one cell each. Between A and B, file C may be created locally in another entry, and then reuses A's chunk.
constexpr uint8_t kA = 0, kB = 1, kC = 2, kNobody = 3;
constexpr uint8_t kHoleByte = 0xFE, kError = 0xFC;
constexpr uint8_t kWrittenByte = 'w';
constexpr uint8_t kStored[] = {'a', 'b', 'c'};
constexpr size_t kReuseStatesMax = 3'000'000;

struct ReuseScenario {
  std::string name;
  bool writer, old_reader, another_file;
  int fillers, evictions;
};

#pragma pack(push, 1)
struct ReuseState {
  uint64_t word[2], word_of_c;
  uint8_t free[2], free_count;  // Stack of free chunks.
  uint8_t chunk;                // The entry's chunk, or 2 for none.
  uint8_t incarnation, resize_seq, limit, name;
  bool exists[3];
  uint8_t content[3];  // Contents of each inode, whether linked or not.
  bool known;          // True once file B has its entry and may be opened.
  uint8_t chunk_of_c;
  struct {
    uint8_t pc;
    uint64_t word;
  } changer;
  struct Client {  // Local variables of a reader, writer, filler or evictor.
    uint8_t pc, file, incarnation, resize_seq, limit, chunk;
    uint64_t word, held;
  } writer, readers[2], fillers[2], evicter;
  uint8_t fills_left, evictions_left;
};
#pragma pack(pop)

class ReuseExplorer {
 public:
  ReuseExplorer(ReuseScenario scenario, ReuseBug bug) : scenario_(std::move(scenario)), bug_(bug) {}

  std::string run() {
    ReuseState first;
    std::memset(&first, 0, sizeof first);
    first.free[0] = 1, first.free[1] = 0, first.free_count = 2;
    first.chunk = 2, first.chunk_of_c = 2;
    first.incarnation = 2, first.limit = 1, first.name = kA;
    first.exists[kA] = true;
    for (uint8_t& content : first.content) content = kHoleByte;
    first.readers[0].file = kA, first.readers[0].incarnation = 2;
    first.readers[1].file = kB;
    first.writer.file = kA, first.writer.incarnation = 2;
    first.fills_left = 2;
    first.evictions_left = static_cast<uint8_t>(scenario_.evictions);
    visit(first);
    while (!search_.is_done() && failure_.empty()) {
      if (search_.states() > kReuseStatesMax) return "the search does not end";
      const ReuseState state = search_.next();
      step_changer(state);
      if (scenario_.writer) step_writer(state);
      if (scenario_.old_reader) step_reader(state, 0);
      step_reader(state, 1);
      for (int i = 0; i < scenario_.fillers; ++i) step_filler(state, i);
      step_evicter(state);
    }
    return failure_;
  }
  size_t states() const { return search_.states(); }
  size_t reads_of_b() const { return reads_of_b_; }

 private:
  using Client = ReuseState::Client;

  void fail(const std::string& what) {
    if (failure_.empty()) failure_ = scenario_.name + ": " + what;
  }
  void visit(const ReuseState& s) {
    if (s.chunk_of_c != 2 && s.word[s.chunk_of_c] != s.word_of_c)
      return fail("the state of another file's block changed");
    search_.visit(s);
  }
  bool is_alive(const ReuseState& s, const Client& client) const {
    return bug_ == ReuseBug::kIncarnationNotRechecked || s.incarnation == client.incarnation;
  }

  // --- Steps under the arena's lock ---
  static uint8_t take_chunk(ReuseState& s) { return s.free[--s.free_count]; }
  static uint8_t touch(ReuseState& s) {
    if (s.chunk == 2) s.chunk = take_chunk(s);
    return s.chunk;
  }

  // --- Actors ---

  // Models unlink_blocks() of A, followed by make_relation_known() of B.
  void step_changer(ReuseState s) {
    auto& c = s.changer;
    switch (c.pc) {
      case 0: ++s.incarnation, c.pc = 1; break;
      case 1: ++s.resize_seq, c.pc = 2; break;
      case 2: s.limit = 0, c.pc = s.chunk == 2 ? 5 : 3; break;
      case 3: c.word = s.word[s.chunk], c.pc = 4; break;
      case 4: {
        auto next = discard({c.word});
        if (!next && bug_ == ReuseBug::kHeldChunkFreed)
          next = BlockWord{c.word}.with(BlockState::kZero).next_generation();
        if (next && s.word[s.chunk] == c.word)
          s.word[s.chunk] = next->raw, c.pc = 5;
        else
          c.pc = 3;
        break;
      }
      case 5: s.exists[kA] = false, c.pc = 6; break;
      case 6: ++s.resize_seq, c.pc = 7; break;
      case 7:
        if (s.chunk != 2) {
          uint64_t& word = s.word[s.chunk];
          word = bug_ == ReuseBug::kGenerationReset ? 0 : reset_for_reuse({word}).raw;
          s.free[s.free_count++] = s.chunk;
          s.chunk = 2;
        }
        c.pc = 8;
        break;
      case 8: s.name = kNobody, c.pc = scenario_.another_file ? 9 : 10; break;
      case 9: {  // C is created and written.
        s.chunk_of_c = take_chunk(s);
        const WriteStep step = begin_write({s.word[s.chunk_of_c]}, BlockOrigin::kLocal, pg::PageClass::kLogged);
        s.word_of_c = s.word[s.chunk_of_c] = end_write(step.next).raw;
        c.pc = 10;
        break;
      }
      case 10:
        s.name = kB, s.limit = 0,
        s.incarnation =
            static_cast<uint8_t>(bug_ == ReuseBug::kIncarnationReused ? s.incarnation - 1 : s.incarnation + 1);
        c.pc = 11;
        break;
      case 11: s.exists[kB] = true, c.pc = 12; break;
      case 12: s.limit = 1, c.pc = 13; break;
      case 13: s.known = true, c.pc = 14; break;
      default: return;
    }
    visit(s);
  }

  void step_writer(ReuseState s) {
    Client& w = s.writer;
    switch (w.pc) {
      case 0: w.pc = s.incarnation != w.incarnation ? 9 : 1; break;  // a write to a removed file is dropped
      case 1: w.chunk = touch(s), w.pc = 2; break;
      case 2: w.word = s.word[w.chunk], w.pc = 3; break;
      case 3: w.limit = s.limit, w.pc = 4; break;
      case 4: w.pc = is_alive(s, w) ? 5 : 0; break;
      case 5: {
        const WriteStep step = begin_write({w.word}, origin_of(0, w.limit), pg::PageClass::kLogged);
        if (step.plan != WritePlan::kWait && s.word[w.chunk] == w.word)
          s.word[w.chunk] = w.held = step.next.raw, w.pc = 6;
        else
          w.pc = 2;
        break;
      }
      case 6: s.content[kA] = kWrittenByte, w.pc = 7; break;
      case 7:
        if (s.chunk != w.chunk) return fail("a block was given back while it was written");
        s.word[w.chunk] = end_write({s.word[w.chunk]}).raw, w.pc = 9;
        break;
      default: return;
    }
    visit(s);
  }

  void check_read(const ReuseState& s, const Client& r, uint8_t value) {
    const bool is_right =
        r.file == kA ? value == kError || value == kStored[kA] || value == kWrittenByte : value == kStored[kB];
    if (!is_right) fail("a read of file " + std::to_string(r.file) + " gave " + std::to_string(value));
    reads_of_b_ += r.file == kB && s.content[kB] == kStored[kB];
  }

  // Reads A through a descriptor opened before the removal, or B through a new descriptor.
  void step_reader(ReuseState s, int which) {
    Client& r = s.readers[which];
    const auto finish = [&](uint8_t value) {
      check_read(s, r, value);
      r = {};
      r.pc = 10;
    };
    switch (r.pc) {
      case 0:
        if (r.file == kB) {
          if (!s.known) return;
          r.incarnation = s.incarnation;
        }
        r.pc = 1;
        break;
      case 1:
        if (s.resize_seq % 2 != 0) return;
        r.resize_seq = s.resize_seq, r.pc = 2;
        break;
      case 2:
        if (s.incarnation != r.incarnation)
          finish(kError);
        else
          r.pc = 3;
        break;
      case 3: r.chunk = touch(s), r.pc = 4; break;
      case 4: r.word = s.word[r.chunk], r.pc = 5; break;
      case 5: r.limit = s.limit, r.pc = 6; break;
      case 6: r.pc = plan_read({r.word}, origin_of(0, r.limit)) == ReadPlan::kRead ? 8 : 7; break;
      case 7:
        if (plan_read({r.word}, origin_of(0, r.limit)) == ReadPlan::kZeros && s.resize_seq == r.resize_seq)
          finish(kHoleByte);
        else
          r.pc = 1;  // Retry while a filler fetches the block.
        break;
      case 8: r.held = s.content[r.file], r.pc = 9; break;
      case 9:
        if (s.resize_seq == r.resize_seq && still_valid({r.word}, {s.word[r.chunk]}))
          finish(static_cast<uint8_t>(r.held));
        else
          r.pc = 1;
        break;
      default: return;
    }
    visit(s);
  }

  void step_filler(ReuseState s, int which) {
    Client& f = s.fillers[which];
    const auto is_right_file = [&] {
      if (!s.exists[f.file]) fail("a fill found no file");
      return s.exists[f.file];
    };
    switch (f.pc) {
      case 0:
        if (s.fills_left == 0 || s.incarnation % 2 != 0 || s.name == kNobody) return;
        f.file = s.name, f.incarnation = s.incarnation, f.pc = 1;
        break;
      case 1: f.chunk = touch(s), f.pc = 2; break;
      case 2: f.word = s.word[f.chunk], f.pc = 3; break;
      case 3: f.limit = s.limit, f.pc = 4; break;
      case 4:
        if (!fetchable({f.word}, origin_of(0, f.limit)) || !is_alive(s, f))
          f = {};
        else
          --s.fills_left, f.pc = 5;
        break;
      case 5:  // The page arrives at any later time.
        if (bug_ == ReuseBug::kFillFindsCellAgain) f.chunk = touch(s);
        if (s.word[f.chunk] == f.word)
          s.word[f.chunk] = f.held = begin_fill({f.word}).raw, f.pc = 6;
        else
          f = {};
        break;
      case 6:
        if (BlockWord{f.word}.state() == BlockState::kUntouched && origin_of(0, s.limit) == BlockOrigin::kLocal)
          s.word[f.chunk] = abort_fill({f.held}, BlockOrigin::kLocal).raw, f = {};
        else
          f.pc = 7;
        break;
      case 7:
        if (!is_right_file()) return;
        s.content[f.file] = kStored[f.file], f.pc = 8;
        break;
      case 8: s.word[f.chunk] = end_fill({f.held}).raw, f = {}; break;
    }
    visit(s);
  }

  void step_evicter(ReuseState s) {
    Client& e = s.evicter;
    switch (e.pc) {
      case 0:
        if (s.evictions_left == 0 || s.incarnation % 2 != 0 || s.name == kNobody || s.chunk == 2) return;
        e.file = s.name, e.incarnation = s.incarnation, e.chunk = s.chunk, e.pc = 1;
        break;
      case 1: e.word = s.word[e.chunk], e.pc = 2; break;
      case 2: {
        const auto next = begin_evict({e.word});
        if (BlockWord{e.word}.written() || !next || !is_alive(s, e))
          e = {};
        else
          e.held = next->raw, e.pc = 3;
        break;
      }
      case 3:
        if (s.word[e.chunk] == e.word)
          s.word[e.chunk] = e.held, --s.evictions_left, e.pc = 4;
        else
          e = {};
        break;
      case 4:
        if (!s.exists[e.file]) return fail("an eviction found no file");
        s.content[e.file] = kHoleByte, e.pc = 5;
        break;
      case 5: s.word[e.chunk] = end_evict({e.held}).raw, e = {}; break;
    }
    visit(s);
  }

  const ReuseScenario scenario_;
  const ReuseBug bug_;
  std::string failure_;
  size_t reads_of_b_ = 0;
  testing::StateSearch<ReuseState> search_;
};

const std::vector<ReuseScenario>& reuse_scenarios() {
  static const std::vector<ReuseScenario> all = {
      {.name = "a late writer", .writer = true, .fillers = 1},
      {.name = "a late reader", .old_reader = true, .fillers = 1},
      {.name = "late fills", .fillers = 2},
      {.name = "late fills, another file takes the chunk", .another_file = true, .fillers = 2},
      {.name = "a late writer, another file takes the chunk", .writer = true, .another_file = true, .fillers = 1},
      {.name = "a late eviction", .another_file = true, .fillers = 1, .evictions = 1},
      {.name = "a late writer and an eviction", .writer = true, .fillers = 1, .evictions = 1},
  };
  return all;
}

TEST(ArenaModel, LateAccessToRemovedFileDoesNotAffectOtherFiles) {
  for (const ReuseScenario& scenario : reuse_scenarios()) {
    ReuseExplorer explorer(scenario, ReuseBug::kNone);
    EXPECT_EQ(explorer.run(), "");
    EXPECT_GT(explorer.reads_of_b(), 0u) << scenario.name;
    std::printf("%s: %zu states\n", scenario.name.c_str(), explorer.states());
  }
}

TEST(ArenaModel, TheSearchFindsPlantedBugs) {
  for (const ReuseBug bug : {ReuseBug::kIncarnationNotRechecked, ReuseBug::kIncarnationReused,
                             ReuseBug::kGenerationReset, ReuseBug::kHeldChunkFreed, ReuseBug::kFillFindsCellAgain}) {
    std::string found;
    for (const ReuseScenario& scenario : reuse_scenarios())
      if (found.empty()) found = ReuseExplorer(scenario, bug).run();
    EXPECT_NE(found, "") << "bug " << static_cast<int>(bug);
    std::printf("bug %d: %s\n", static_cast<int>(bug), found.c_str());
  }
}

// --- Lookup by key ---

enum class ChainBug { kNone, kRemovalsIgnored, kIncarnationIgnored };

// A model of two hash buckets, each with a linked list (chain) of entries. A key consists of two letters, which are
// written and read one at a time. The first bucket has entry 1 (key XX) followed by entry 2 (key KK). The second has
// entry 3 (key ZZ). During a lookup, XX is removed, and its entry is reused for key YY in the second bucket.
#pragma pack(push, 1)
struct ChainState {
  uint8_t first[2], next[4], incarnation[4];
  char name[4][2];
  uint8_t removals;
  uint8_t changer;
  struct {
    uint8_t pc, removals, index, incarnation;
    char name[2];
  } finder;
};
#pragma pack(pop)

// The possible results of Arena::find() over all interleavings: it may find an entry, find nothing, or both.
struct LookupResults {
  bool found = false, nothing = false;
  friend bool operator==(const LookupResults&, const LookupResults&) = default;
};
LookupResults search_chains(const char* wanted, int chain, ChainBug bug) {
  ChainState start;
  std::memset(&start, 0, sizeof start);
  start.first[0] = 1, start.next[1] = 2, start.first[1] = 3;
  std::memcpy(start.name, "\0\0XXKKZZ", sizeof start.name);
  start.incarnation[1] = start.incarnation[2] = start.incarnation[3] = 2;
  LookupResults responses;
  testing::StateSearch<ChainState> search;
  search.visit(start);
  while (!search.is_done()) {
    const ChainState before = search.next();
    ChainState s = before;
    switch (s.changer) {  // unlink_blocks, Arena::free, Arena::find_or_add
      case 0: ++s.incarnation[1]; break;
      case 1: s.first[0] = s.next[1]; break;
      case 2: ++s.removals; break;
      case 3: s.name[1][0] = 0; break;
      case 4: s.name[1][1] = 0; break;
      case 5: s.next[1] = 0; break;  // The entry is now on the free list.
      case 6: s.name[1][0] = 'Y'; break;
      case 7: s.name[1][1] = 'Y'; break;
      case 8: ++s.incarnation[1]; break;
      case 9: s.next[1] = s.first[1]; break;
      case 10: s.first[1] = 1; break;
    }
    if (s.changer <= 10) ++s.changer, search.visit(s);

    s = before;
    auto& f = s.finder;
    const bool is_whole = s.removals == f.removals || bug == ChainBug::kRemovalsIgnored;
    switch (f.pc) {
      case 0: f.removals = s.removals, f.pc = 1; break;
      case 1: f.index = s.first[chain], f.pc = 2; break;
      case 2:
        if (f.index != 0) {
          f.incarnation = s.incarnation[f.index], f.pc = 3;
          break;
        }
        responses.nothing |= is_whole;
        f.pc = 0;
        break;
      case 3: f.name[0] = s.name[f.index][0], f.pc = 4; break;
      case 4: f.name[1] = s.name[f.index][1], f.pc = 5; break;
      case 5: {
        const bool is_it = std::memcmp(f.name, wanted, 2) == 0;
        const bool is_same = s.incarnation[f.index] == f.incarnation || bug == ChainBug::kIncarnationIgnored;
        // An entry with an odd incarnation does not count as found, because the caller of find() retries in that case.
        responses.found |= is_it && is_same && f.incarnation % 2 == 0;
        f.pc = is_same && !is_it ? 6 : 0;
        break;
      }
      case 6: f.index = s.next[f.index], f.pc = 7; break;
      case 7: f.pc = is_whole ? 2 : 0; break;
    }
    search.visit(s);
  }
  return responses;
}

TEST(ArenaModel, LookupIsCorrectDuringConcurrentInsertsAndRemovals) {
  constexpr LookupResults kAlways{true, false}, kSometimes{true, true}, kNever{false, true};
  EXPECT_EQ(search_chains("KK", 0, ChainBug::kNone), kAlways);
  EXPECT_EQ(search_chains("ZZ", 1, ChainBug::kNone), kAlways);
  EXPECT_EQ(search_chains("XX", 0, ChainBug::kNone), kSometimes);
  EXPECT_EQ(search_chains("YY", 1, ChainBug::kNone), kSometimes);
  EXPECT_EQ(search_chains("Y\0", 0, ChainBug::kNone), kNever);
  EXPECT_EQ(search_chains("KK", 0, ChainBug::kRemovalsIgnored), kSometimes);
  EXPECT_EQ(search_chains("Y\0", 0, ChainBug::kIncarnationIgnored), kSometimes);
}

}  // namespace
}  // namespace helium::vfs
