// Goal: If WriteClock reports a block as settled, the transaction that wrote it has ended, and all of that
// transaction's WAL lies before the horizon's LSN. If it reports the block as logged, the WAL record of the change lies
// before that LSN.
// Method: Runs the real WriteClock through every interleaving of one transaction with two samples, with the same steps
// as the production code. The same search must find deliberately injected bugs.

#include "compute/vfs/eviction/write_clock.h"

#include <gtest/gtest.h>

#include <string>

namespace helium::vfs {
namespace {

enum class ClockBug {
  kNone,
  kLsnBeforeRunning,
  kRunningBeforeEpoch,
  kStampedEarly,
  kNoFence,
  kLsnAlone,
  kFirstSamplesLsn
};

struct ClockWorld {
  // How many of its five steps the transaction has done: begin, log its change, write the block, log more (as for a
  // copied file, which is logged only after it is written), and end.
  int step = 0;
  bool is_shown = false;  // The transaction's id has left the CPU's store buffer, so other processes can see it.
  uint32_t stamp = 0;
  // How many steps of taking samples the agent and PostgreSQL have done. Each sample has four steps.
  int sampler = 0;
  uint32_t epoch = 0;
  bool saw_it = false;
  uint64_t saw_lsn = 0, first_lsn = 0;
  WriteClock clock;
  Horizon horizon;

  uint64_t wal() const { return 10u + (step >= 2) + (step >= 4); }
};

class ClockSearch {
 public:
  explicit ClockSearch(ClockBug bug) : bug_(bug) { explore({}); }
  std::string failure;
  int settled = 0;

 private:
  void explore(const ClockWorld& w) {
    if (w.step >= 3 && w.horizon.is_logged(w.stamp) && w.horizon.lsn < Lsn(11)) failure = "its change is not stored";
    if (w.step >= 3 && w.horizon.is_settled(w.stamp)) {
      ++settled;
      if (w.step < 5) failure = "its transaction runs";
      if (w.horizon.lsn < Lsn(12)) failure = "what was logged later is not stored";
    }
    if (!failure.empty()) return;
    if (w.step < 5) explore(transact(w));
    if (w.sampler < 8) explore(sample(w));
    if (ClockWorld next = w; w.step > 0 && !std::exchange(next.is_shown, true)) explore(next);
  }
  ClockWorld transact(ClockWorld w) const {
    if (++w.step == (bug_ == ClockBug::kStampedEarly ? 1 : 3))
      w.stamp = w.epoch, w.is_shown |= bug_ != ClockBug::kNoFence;
    return w;
  }
  ClockWorld sample(ClockWorld w) const {
    const char* order = bug_ == ClockBug::kLsnBeforeRunning     ? "elr."
                        : bug_ == ClockBug::kRunningBeforeEpoch ? "rel."
                                                                : "erl.";
    switch (order[w.sampler++ % 4]) {
      case 'e': ++w.epoch; break;
      case 'r': w.saw_it = w.is_shown && w.step < 5 && bug_ != ClockBug::kLsnAlone; break;
      case 'l': w.saw_lsn = w.wal(); break;
      default:
        if (w.first_lsn == 0 || bug_ != ClockBug::kFirstSamplesLsn) w.first_lsn = w.saw_lsn;
        w.clock.add_sample(w.epoch, std::vector<uint64_t>(w.saw_it, 7), Lsn(w.first_lsn), 700);
        w.horizon = *w.clock.advance([](Lsn) { return true; });
    }
    return w;
  }

  const ClockBug bug_;
};

TEST(WriteClock, NoInterleavingEvictsABlockTooEarly) {
  const ClockSearch search(ClockBug::kNone);
  EXPECT_EQ(search.failure, "");
  EXPECT_GT(search.settled, 100);
}

TEST(WriteClock, TheSearchFindsPlantedBugs) {
  using enum ClockBug;
  for (const ClockBug bug :
       {kLsnBeforeRunning, kRunningBeforeEpoch, kStampedEarly, kNoFence, kLsnAlone, kFirstSamplesLsn})
    EXPECT_NE(ClockSearch(bug).failure, "") << "bug " << static_cast<int>(bug);
}

TEST(WriteClock, OverlappingTransactionsDoNotStopTheHorizon) {
  WriteClock clock;
  uint32_t epoch = UINT32_MAX - 3;
  clock.add_sample(epoch++, {1}, Lsn(1), 700);
  for (uint64_t i = 1; i < 10; ++i, ++epoch) {
    clock.add_sample(epoch, {i + 1, i}, Lsn(100 + i), 700);
    clock.advance([&](Lsn lsn) { return lsn < Lsn(100 + i); });
    EXPECT_EQ(clock.pending_samples(), 1u);
    const Horizon horizon = *clock.advance([](Lsn) { return true; });
    EXPECT_TRUE(horizon.is_settled(epoch - 3) && !horizon.is_settled(epoch - 2));
    EXPECT_TRUE(horizon.is_logged(epoch - 1) && !horizon.is_logged(epoch));
    EXPECT_EQ(clock.oldest_running(), i);
  }
}

}  // namespace
}  // namespace helium::vfs
