// Goal: a follower never appends WAL of one history to that of another, and forks no earlier than it must.
// Method: a seeded model promotes servers at random positions. Each byte of WAL is the id of the server that wrote it.
#include <gtest/gtest.h>
#include <random>
#include "follower/physical/history.h"

namespace helium::follower {
namespace {

using Compare = HistoryVerdict (*)(const wire::SourceHistory&, Lsn, const wire::SourceHistory&);

int count_violations(Compare compare) {
  struct Server {
    wire::SourceHistory history;
    std::string wal;
  };
  int violations = 0;
  for (unsigned seed = 0; seed < 300; ++seed) {
    std::mt19937 random(seed);
    std::vector<Server> servers{{{{1, Lsn()}}, "aaaaaaaa"}};
    for (uint32_t id = 2; id < 7; ++id) {
      Server promoted = servers[random() % servers.size()];
      promoted.wal.resize(promoted.wal.size() - random() % 7);
      promoted.history.push_back({id, Lsn(promoted.wal.size())});
      promoted.wal.append(8, static_cast<char>('a' + id));
      servers.push_back(promoted);
    }
    Server branch;
    for (int connection = 0; connection < 8; ++connection) {
      const Server& server = servers[random() % servers.size()];
      const HistoryVerdict verdict = compare(branch.history, Lsn(branch.wal.size()), server.history);
      if (verdict.kind == HistoryVerdict::kOutdated) continue;
      const size_t common = std::ranges::mismatch(branch.wal, server.wal).in1 - branch.wal.begin();
      violations += (verdict.kind == HistoryVerdict::kForked ? verdict.fork_lsn.bytes() : branch.wal.size()) != common;
      branch = {server.history, server.wal.substr(0, common + random() % 12)};
    }
  }
  return violations;
}

TEST(SourceHistory, ForksExactlyWhereTheWalDiffers) { EXPECT_EQ(count_violations(compare_histories), 0); }

TEST(SourceHistory, TheModelFindsPlantedBugs) {
  const Compare forgets_history = [](const auto&, Lsn end, const auto& server) {
    return compare_histories({{1, Lsn()}}, end, server);
  };
  const Compare uses_last_switch = [](const auto& followed, Lsn end, const auto& server) {
    HistoryVerdict verdict = compare_histories(followed, end, server);
    verdict.fork_lsn = server.back().begin;
    return verdict;
  };
  EXPECT_GT(count_violations(forgets_history), 0);
  EXPECT_GT(count_violations(uses_last_switch), 0);
}

TEST(SourceHistory, ParsesAHistoryFile) {
  const wire::SourceHistory history =
      parse_history("1\t0/30\tno recovery target specified\n\n3\t1/8\treason\n", 4).value();
  EXPECT_EQ(history, (wire::SourceHistory{{1, Lsn()}, {3, Lsn(0x30)}, {4, Lsn(0x100000008)}}));
  EXPECT_EQ(timeline_at(history, Lsn(0x28)), 1u);
  EXPECT_EQ(timeline_at(history, Lsn(0x30)), 3u);
  EXPECT_EQ(compare_histories(history, Lsn(0x40), {{1, Lsn()}}).kind, HistoryVerdict::kOutdated);
  EXPECT_FALSE(parse_history("5\t0/30\n", 4));
}

}  // namespace
}  // namespace helium::follower
