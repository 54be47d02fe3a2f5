// Goal: For every interleaving of PostgreSQL's reads, writes, truncations and extensions with the agent's fills and
// evictions, a read returns a valid version of the block. A version is valid if it is no older than the last operation
// completed before the read began, and no newer than the last one started before the read ended. Also, no slot is
// leaked or has two owners.
// Method: An explicit-state search. Each actor is a small program whose steps are single atomic actions (a load, a
// compare-and-swap, a system call). The steps follow the production code and use the pure functions of block_state.h.
// Every reachable state is visited once. The same search must find deliberately injected bugs. arena_model_test.cc
// covers files that are removed and created again.

#include "compute/vfs/shared/block_state.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <cstring>
#include <string>
#include <vector>

#include "compute/vfs/testing/state_search.h"

namespace helium::vfs {
namespace {

enum class Op : uint8_t { kWrite, kWriteZeros, kFailedWrite, kTruncate, kExtend };

enum class Bug {
  kNone,
  kNoRecheckAfterRead,  // The reader does not check the word again after the read.
  // A fetched page is stored even if the block's state word has changed since the page was requested.
  kFillTakesAnyWord,
  kEvictIgnoresPins,
  kTruncateLimitLast,     // The truncation lowers the limit only after it has discarded the blocks.
  kNoGenerations,         // The reader's second check compares only the states.
  kWriterShowsSlot,       // A write to an absent block makes it present immediately.
  kTruncateIgnoresFill,   // The truncation does not wait for a block that is being filled.
  kAbsentIsZeroPage,      // Reading an absent block returns zeros.
  kReaderIgnoresShape,    // The reader ignores a truncation in progress.
  kSlotFreedEarly,        // The slot is freed before the generation is incremented.
  kJudgedBeforeEvicting,  // The evictor decides before begin_evict(), and so can miss a write in place.
  kFailedWriteIsAbsent,   // A failed write makes the block absent, whatever its earlier state.
  // A cached block that was overwritten with zeros can be evicted, although storage cannot reproduce that write.
  kZerosMayLeave,
};

constexpr uint8_t kZeroPage = 0xFE;
constexpr uint8_t kForeignContent = 0xFB;  // Contents of a free slot, which another block may take at once.
constexpr uint8_t kEof = 0xFD;
constexpr int kSlots = 4;
constexpr int kFillers = 2;
constexpr size_t kStatesMax = 3'000'000;  // Per scenario.

struct Scenario {
  std::string name;
  // If true, the file has one block, and storage has version 0 of it. Otherwise the file is empty.
  bool storage_has_it;
  int fillers;
  int evictions;
  std::vector<Op> ops;  // Operation i (counted from 1) creates version i.
};

#pragma pack(push, 1)  // no padding: states are compared as bytes
struct State {
  // Shared memory and disk.
  uint64_t word;
  // `stamp` is the time of the block's last write. The model uses the block's version as that time.
  uint8_t slot, stamp;
  uint8_t limit, resize_seq, size;
  bool chunk;  // Whether the block's cell exists. A truncation skips blocks without a cell.
  bool is_taken[kSlots];
  uint8_t content[kSlots];
  uint8_t stored;  // The oldest version that storage may return, as established by the evictor.
  // Ghost variables, used only for checking.
  uint8_t started, completed;
  // PostgreSQL's locks serialize writes, so there is one writer.
  struct Writer {
    uint64_t word, held;
    uint8_t pc, op, limit, slot;
  } writer;
  struct Reader {
    uint64_t word;
    uint8_t pc, reads, slot, value, floor, resize_seq;
  } reader;
  struct Filler {
    uint64_t ticket, mine;
    uint8_t pc, slot, page;
  } filler[kFillers];
  struct Evicter {
    uint64_t word;
    uint8_t pc, slot, stamp;
  } evicter;
  uint8_t fills_left, evictions_left;
};
#pragma pack(pop)

class Explorer {
 public:
  Explorer(Scenario scenario, Bug bug) : scenario_(std::move(scenario)), bug_(bug) {}

  // Returns the first violation, or an empty string if there is none.
  std::string run() {
    State first;
    std::memset(&first, 0, sizeof first);
    if (scenario_.storage_has_it) {
      first.limit = 1;
      first.size = 1;
    }
    for (uint8_t& content : first.content) content = kForeignContent;
    first.reader.reads = 1;
    first.fills_left = 2;
    first.evictions_left = static_cast<uint8_t>(scenario_.evictions);
    visit(first);
    while (!search_.is_done() && failure_.empty()) {
      if (search_.states() > kStatesMax) return "the search does not end";
      const State state = search_.next();
      step_writer(state);
      step_reader(state);
      for (int i = 0; i < scenario_.fillers; ++i) step_filler(state, i);
      step_evicter(state);
    }
    return failure_;
  }
  size_t states() const { return search_.states(); }
  size_t reads_checked() const { return reads_checked_; }

 private:
  void visit(const State& s) {
    const bool is_quiescent = s.writer.pc + s.filler[0].pc + s.filler[1].pc + s.evicter.pc == 0;
    const bool is_present = BlockWord{s.word}.state() == BlockState::kPresent;
    if (is_quiescent && std::count(s.is_taken, s.is_taken + kSlots, true) != is_present) fail("a slot is lost");
    search_.visit(s);
  }
  static uint8_t take(State& s) {
    bool* slot = std::find(s.is_taken, s.is_taken + kSlots - 1, false);
    *slot = true;
    return static_cast<uint8_t>(slot - s.is_taken);
  }
  void give(State& s, uint8_t slot) {
    if (!s.is_taken[slot]) fail("a slot is freed twice");
    s.is_taken[slot] = false, s.content[slot] = kForeignContent;
  }
  void put(State& s, uint8_t slot, uint8_t content) {
    if (!s.is_taken[slot]) fail("another block's slot is written");
    s.content[slot] = content;
  }
  void fail(const std::string& what) {
    if (failure_.empty()) failure_ = scenario_.name + ": " + what;
  }
  static BlockOrigin side(uint8_t limit) { return origin_of(0, limit); }

  // --- The value that a reader sees for each version ---
  bool matches_version(int version, uint8_t value) const {
    if (version == 0) return value == (scenario_.storage_has_it ? 0 : kEof);
    switch (scenario_.ops[static_cast<size_t>(version - 1)]) {
      case Op::kWrite: return value == version;
      case Op::kTruncate: return value == kEof;
      case Op::kWriteZeros:
      case Op::kExtend: return value == kZeroPage;
      case Op::kFailedWrite: return matches_version(version - 1, value);
    }
    return false;
  }
  void check_read(const State& s) {
    ++reads_checked_;
    for (int version = s.reader.floor; version <= s.started; ++version)
      if (matches_version(version, s.reader.value)) return;
    fail("a read gave " + std::to_string(s.reader.value) + " after version " + std::to_string(s.reader.floor) +
         " was complete and " + std::to_string(s.started) + " begun");
  }

  // --- Actors ---
  void step_writer(State s) {
    if (s.writer.op >= scenario_.ops.size()) return;
    const Op op = scenario_.ops[s.writer.op];
    s.started = static_cast<uint8_t>(s.writer.op + 1);
    if (op == Op::kExtend) s.size = 1;
    if (op == Op::kExtend || (op == Op::kTruncate ? step_truncation(s) : step_write(s, op))) {
      s.writer = {};
      s.writer.op = s.completed = s.started;
    }
    visit(s);
  }

  // Returns true when the write has finished.
  bool step_write(State& s, Op op) {
    auto& w = s.writer;
    const bool is_new = BlockWord{w.word}.state() != BlockState::kPresent;
    switch (w.pc++) {
      case 0: s.chunk = true, w.word = s.word, w.slot = s.slot; break;
      case 1: w.limit = s.limit; break;
      case 2: {
        WriteStep step = begin_write({w.word}, side(w.limit),
                                     op == Op::kWriteZeros ? pg::PageClass::kZeros : pg::PageClass::kLogged);
        if (step.plan == WritePlan::kWait || s.word != w.word) return w.pc = 0, false;
        if (step.plan == WritePlan::kZeros) w.pc = 6;
        if (step.plan == WritePlan::kNewSlot) w.slot = take(s);
        if (bug_ == Bug::kWriterShowsSlot && step.plan == WritePlan::kNewSlot)
          s.slot = w.slot, step.next = {step.next.with(BlockState::kPresent).raw + BlockWord::kPinOne};
        s.word = w.held = step.next.raw;
        break;
      }
      case 3:
        if (op != Op::kFailedWrite) put(s, w.slot, op == Op::kWrite ? s.started : kZeroPage);
        if (op != Op::kFailedWrite || !is_new) break;
        s.word = bug_ == Bug::kFailedWriteIsAbsent ? end_evict({s.word}).raw : abort_write({w.word}).raw;
        return give(s, w.slot), true;
      case 4: s.slot = w.slot, s.size = 1, s.stamp = op == Op::kWrite ? s.started : s.stamp; break;
      case 5:
        if (s.word != w.held) fail("a block was taken from the process that writes it");
        return s.word = end_write({s.word}).raw, true;
      case 6: return s.size = 1, true;
    }
    return false;
  }

  bool step_truncation(State& s) {
    auto& w = s.writer;
    switch (w.pc++) {
      case 0: ++s.resize_seq; break;
      case 1:
        if (bug_ != Bug::kTruncateLimitLast) s.limit = 0;
        break;
      case 2: w.word = s.word, w.slot = s.slot, w.pc = s.chunk ? 3 : 5; break;
      case 3: {
        auto next = discard({w.word});
        if (!next && bug_ == Bug::kTruncateIgnoresFill)
          next = BlockWord{w.word}.with(BlockState::kZero).next_generation();
        if (!next || s.word != w.word)
          w.pc = 2;
        else
          s.word = next->raw;
        break;
      }
      case 4:
        if (BlockWord{w.word}.state() == BlockState::kPresent) give(s, w.slot);
        break;
      case 5: s.limit = s.size = 0; break;
      case 6: return ++s.resize_seq, true;
    }
    return false;
  }

  void step_reader(State s) {
    auto& r = s.reader;
    if (r.reads == 0) return;
    const auto again = [&] {
      r = {.word = 0, .pc = 1, .reads = r.reads, .slot = 0, .value = 0, .floor = r.floor, .resize_seq = 0};
    };
    switch (r.pc++) {
      case 0: r.floor = s.completed; break;
      case 1:
        if (s.resize_seq % 2 != 0) return;
        r.resize_seq = s.resize_seq;
        break;
      case 2:
        if (s.size == 0) r.value = kEof, r.pc = 7;
        break;
      case 3: r.word = s.word, r.slot = s.slot; break;  // Arena::read_state
      case 4: {
        const ReadPlan plan = plan_read({r.word}, side(s.limit));
        if (plan == ReadPlan::kZeros || (plan == ReadPlan::kFetch && bug_ == Bug::kAbsentIsZeroPage))
          r.value = kZeroPage, r.pc = 7;
        else if (plan != ReadPlan::kRead)
          again();  // A filler fetches the block eventually.
        break;
      }
      case 5: r.value = s.content[r.slot]; break;
      case 6:
        if (bug_ != Bug::kNoRecheckAfterRead && !still_valid({bug_ == Bug::kNoGenerations ? s.word : r.word}, {s.word}))
          again();
        break;
      case 7:
        if (s.resize_seq != r.resize_seq && bug_ != Bug::kReaderIgnoresShape)
          again();
        else
          check_read(s), r = {};
        break;
    }
    visit(s);
  }

  void step_filler(State s, int which) {
    auto& f = s.filler[which];
    switch (f.pc++) {
      case 0:  // A requested block or a prefetch.
        if (s.fills_left == 0) return;
        s.chunk = true, f.ticket = s.word;
        break;
      case 1:  // The response may arrive at any later time.
        if (fetchable({f.ticket}, side(s.limit)))
          --s.fills_left, f.page = s.stored;
        else
          f = {};
        break;
      case 2:
        if (bug_ == Bug::kFillTakesAnyWord && fetchable({s.word}, side(s.limit))) f.ticket = s.word;
        if (s.word != f.ticket)
          f = {};
        else
          s.word = f.mine = begin_fill({f.ticket}).raw, f.slot = take(s);
        break;
      case 3:
        if (!fetchable({f.ticket}, side(s.limit)))
          s.word = abort_fill({f.mine}, BlockOrigin::kLocal).raw, give(s, f.slot), f = {};
        break;
      case 4: put(s, f.slot, f.page), s.slot = f.slot; break;
      case 5: s.word = end_fill({f.mine}).raw, f = {}; break;
    }
    visit(s);
  }

  void step_evicter(State s) {
    auto& e = s.evicter;
    switch (e.pc++) {
      case 0:
        if (s.evictions_left == 0 || BlockWord{s.word}.state() != BlockState::kPresent) return;
        e.word = s.word, e.slot = s.slot, e.stamp = s.stamp;
        if (bug_ == Bug::kSlotFreedEarly) s.content[e.slot] = kForeignContent;
        break;
      case 1: {
        auto next = begin_evict({e.word});
        if (!next && bug_ == Bug::kEvictIgnoresPins)
          next = BlockWord{e.word}.with(BlockState::kEvicting).next_generation();
        if (!next || s.word != e.word)
          e = {};
        else
          s.word = e.word = next->raw, --s.evictions_left;
        break;
      }
      // Explore both outcomes: storage lacks the block's latest version and the eviction is canceled, or storage has
      // it.
      case 2: {
        State canceled = s;
        canceled.word = cancel_evict({e.word}).raw;
        canceled.evicter = {};
        visit(canceled);
        if (BlockWord{e.word}.unreplayable() && bug_ != Bug::kZerosMayLeave) return;
        s.stored = bug_ == Bug::kJudgedBeforeEvicting ? e.stamp : s.stamp;
        break;
      }
      case 3: s.word = end_evict({e.word}).raw; break;
      case 4: give(s, e.slot), e = {}; break;
    }
    visit(s);
  }

  const Scenario scenario_;
  const Bug bug_;
  std::string failure_;
  size_t reads_checked_ = 0;
  testing::StateSearch<State> search_;
};

const std::vector<Scenario>& scenarios() {
  using enum Op;
  static const std::vector<Scenario> all = {
      {"truncate and extend", true, 1, 1, {kTruncate, kExtend}},
      {"write, truncate, extend", true, 1, 0, {kWrite, kTruncate, kExtend}},
      {"truncate and write", true, 1, 0, {kTruncate, kWrite}},
      {"zeros, write", true, 1, 1, {kWriteZeros, kWrite}},
      {"a write over zeros fails", true, 1, 1, {kTruncate, kExtend, kFailedWrite}},
      {"a write fails, and is made again", true, 1, 1, {kFailedWrite, kWrite}},
      {"new file: write, write", false, 1, 1, {kWrite, kWrite}},
      {"new file: extend, write, truncate", false, 1, 1, {kExtend, kWrite, kTruncate}},
      // The large scenarios come last, because most injected bugs are found without them.
      {"two writes", true, 1, 2, {kWrite, kWrite}},
      {"one write, two fills", true, 2, 1, {kWrite}},
  };
  return all;
}

std::string first_failure(Bug bug) {
  for (const Scenario& scenario : scenarios()) {
    Explorer explorer(scenario, bug);
    if (std::string failure = explorer.run(); !failure.empty()) return failure;
  }
  return "";
}

TEST(BlockState, EveryInterleavingGivesEveryReaderTheBlock) {
  size_t states = 0;
  for (const Scenario& scenario : scenarios()) {
    Explorer explorer(scenario, Bug::kNone);
    EXPECT_EQ(explorer.run(), "");
    EXPECT_GT(explorer.reads_checked(), 100u) << scenario.name;
    states += explorer.states();
    std::printf("%s: %zu states\n", scenario.name.c_str(), explorer.states());
  }
  RecordProperty("states", static_cast<int>(states));
  EXPECT_GT(states, 50'000u);
}

TEST(BlockState, TheSearchFindsPlantedBugs) {
  for (const Bug bug : {Bug::kNoRecheckAfterRead, Bug::kFillTakesAnyWord, Bug::kEvictIgnoresPins,
                        Bug::kTruncateLimitLast, Bug::kNoGenerations, Bug::kWriterShowsSlot, Bug::kTruncateIgnoresFill,
                        Bug::kAbsentIsZeroPage, Bug::kReaderIgnoresShape, Bug::kSlotFreedEarly,
                        Bug::kJudgedBeforeEvicting, Bug::kFailedWriteIsAbsent, Bug::kZerosMayLeave})
    EXPECT_NE(first_failure(bug), "") << "bug " << static_cast<int>(bug);
}

TEST(BlockState, AWordKeepsItsFieldsApart) {
  BlockWord word = BlockWord{}.with(BlockState::kPresent);
  for (uint32_t i = 0; i < BlockWord::kPinsMax; ++i) {
    const WriteStep step = begin_write(word, BlockOrigin::kLocal, pg::PageClass::kLogged);
    ASSERT_EQ(step.plan, WritePlan::kInPlace);
    word = step.next;
  }
  EXPECT_EQ(word.pins(), BlockWord::kPinsMax);
  EXPECT_EQ(begin_write(word, BlockOrigin::kLocal, pg::PageClass::kLogged).plan, WritePlan::kWait);
  EXPECT_EQ(word.state(), BlockState::kPresent);
  EXPECT_EQ(word.generation(), 0u);
  EXPECT_TRUE(word.written());
  EXPECT_FALSE(word.unreplayable());
  EXPECT_EQ(word.next_generation().pins(), BlockWord::kPinsMax);
}

}  // namespace
}  // namespace helium::vfs
