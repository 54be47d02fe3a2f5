// Goal: the search lists exactly the commits that changed a row. Method: compare it with random simulated histories.
#include "control/features/jobs/row_versions.h"

#include <gtest/gtest.h>

#include <random>

namespace helium::jobs {
namespace {

// A history in which transaction number N commits at states[N].
struct SimulatedHistory : RowSource {
  struct Commit {
    Lsn lsn;
    RowInState row;
  };
  std::vector<Commit> states{{Lsn(8000), {.has_table = false}}, {Lsn(8800), {}}};
  Lsn retained_from{8000}, start{8000};
  size_t reads = 0;

  void commit_other(uint64_t wal_bytes) { states.push_back({states.back().lsn + wal_bytes, states.back().row}); }
  void write(std::optional<std::string> value, uint64_t wal_bytes = 80) {
    commit_other(wal_bytes);
    states.back().row = {.xmin = states.size() - 1};
    if (value) states.back().row.fields = RowFields{{1, {"v", value}}};
  }
  size_t index_at(Lsn lsn) const {
    size_t index = 0;
    while (index + 1 < states.size() && states[index + 1].lsn <= lsn) ++index;
    return index;
  }

  Lsn branch_start() const override { return start; }
  Result<std::optional<Lsn>> state_at(Lsn lsn) override {
    if (lsn < retained_from) return std::nullopt;
    return states[index_at(lsn)].lsn;
  }
  Result<RowInState> read(Lsn lsn) override {
    ++reads;
    RowInState row = states[index_at(lsn)].row;
    row.next_xid = index_at(lsn) + 1;
    return row;
  }
  Result<std::optional<RowCommit>> find_commit(uint64_t xid, Lsn lsn) override {
    if (xid == 0 || xid > index_at(lsn) || states[xid].lsn < retained_from) return std::nullopt;
    return RowCommit{xid, states[xid].lsn, states[xid - 1].lsn, ""};
  }

  // Returns "CHANGE VALUE XID;" for each version, and why the search ended.
  std::string search(size_t versions_max = 100, size_t reads_max = 200) {
    std::string text;
    const Lsn end = states.back().lsn;
    const Result<std::string> reason =
        find_row_versions(*this, end, *read(end), reads_max, [&](const RowVersion& each) {
          text += each.change + " " + (each.fields ? *each.fields->at(1).value : "-") + " " +
                  (each.commit ? std::to_string(each.commit->xid) : "?") + "; ";
          return --versions_max > 0;
        });
    return text + *reason;
  }
};

TEST(RowVersions, RandomHistoriesGiveEveryChangeAndNoRewrite) {
  for (unsigned seed = 0; seed < 300; ++seed) {
    std::mt19937 random(seed);
    SimulatedHistory history;
    std::string expected = "created", value;
    const auto write = [&](const char* change, std::optional<std::string> next) {
      history.write(next, 8 * (1 + random() % 100));
      expected =
          change + (" " + next.value_or("-")) + " " + std::to_string(history.states.size() - 1) + "; " + expected;
    };
    write("added", value = "0");
    const Lsn added = history.states.back().lsn;
    for (unsigned step = random() % 30; step > 0; --step) {
      if (random() % 3 == 0) write("changed", value = std::to_string(step));
      if (random() % 5 == 0) history.write(value);
      history.commit_other(8 * (1 + random() % 10'000));
    }
    if (seed % 2 == 0) {
      const uint64_t lifetime = history.states.back().lsn - added;
      write("removed", std::nullopt);
      for (uint64_t parts = random() % 20, i = 0; i < parts && lifetime / parts >= 16; ++i)
        history.commit_other(lifetime / parts / 16 * 8);
    }
    EXPECT_EQ(history.search(), expected) << "seed " << seed;
  }
}

TEST(RowVersions, TheSearchEndsAtTheRetainedHistoryAndAtItsLimits) {
  SimulatedHistory history;
  for (const char* value : {"a", "b", "c"}) history.write(value);
  EXPECT_EQ(history.search(2), "changed c 4; changed b 3; limit");
  EXPECT_EQ(history.search(100, 1), "changed c 4; limit");
  history.retained_from = history.states[3].lsn;
  EXPECT_EQ(history.search(), "changed c 4; unknown b 3; retention");
  history.commit_other(80);
  history.retained_from = history.states.back().lsn;
  EXPECT_EQ(history.search(), "unknown c ?; retention");
}

TEST(RowVersions, ABriefRowIsFoundInAShortHistory) {
  for (unsigned seed = 0; seed < 300; ++seed) {
    std::mt19937 random(seed);
    SimulatedHistory history;
    const auto commit_others = [&] {
      for (unsigned count = random() % 10; count > 0; --count) history.commit_other(uint64_t{8} << random() % 20);
    };
    commit_others();
    history.write("a");
    history.write(std::nullopt);
    const size_t xid = history.states.size() - 1;
    commit_others();
    EXPECT_EQ(history.search(),
              "removed - " + std::to_string(xid) + "; added a " + std::to_string(xid - 1) + "; created")
        << "seed " << seed;
  }
}

TEST(RowVersions, ABriefRowIsFoundIfTheBranchStartedWithIt) {
  SimulatedHistory history;
  for (int i = 0; i < 1000; ++i) history.commit_other(100'000);
  history.write("a");
  history.start = history.states.back().lsn;
  history.write(std::nullopt);
  for (int i = 0; i < 1000; ++i) history.commit_other(70'000);
  EXPECT_EQ(history.search(), "removed - 1003; added a 1002; created");
}

TEST(RowVersions, ARowThatNeverExistedCostsFewReads) {
  SimulatedHistory history;
  for (int i = 0; i < 10'000; ++i) history.commit_other(100'000);
  EXPECT_EQ(history.search(), "created");
  EXPECT_LT(history.reads, 60u);
}

}  // namespace
}  // namespace helium::jobs
