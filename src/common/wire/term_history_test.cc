#include "common/wire/term_history.h"

#include <gtest/gtest.h>

#include "common/wire/primary_history.h"
#include "common/wire/quorum.h"

namespace helium {
namespace {

TEST(TermHistoryWitness, ProvesThatALogHasCommittedWal) {
  const Lsn at(500);
  EXPECT_EQ(witness_term(TermHistory{{1, Lsn(100)}, {3, at}, {5, Lsn(900)}}, at), 3u);
  EXPECT_EQ(witness_term(TermHistory{{5, Lsn(900)}}, at), 5u);
  EXPECT_TRUE(passes_through(TermHistory{{1, Lsn(100)}, {3, at}}, at, 3));
  EXPECT_TRUE(passes_through(TermHistory{{1, Lsn(100)}, {3, at}, {5, Lsn(900)}}, at, 5));
  EXPECT_TRUE(passes_through(TermHistory{{5, Lsn(900)}}, at, 3))
      << "a history from which the witness term was pruned must be accepted";
  EXPECT_FALSE(passes_through(TermHistory{{1, Lsn(100)}, {2, Lsn(300)}}, at, 3));
  EXPECT_FALSE(passes_through(TermHistory{{1, Lsn(100)}, {3, at}, {4, at}}, at, 3));
  EXPECT_FALSE(passes_through(TermHistory{}, at, 3));
}

TEST(TermHistory, TheLogTermIsThatOfTheLastEntryAtOrBeforeTheEnd) {
  const TermHistory history{{1, Lsn(100)}, {3, Lsn(200)}, {4, Lsn(200)}, {6, Lsn(300)}};
  EXPECT_EQ(log_term_at(history, Lsn(99)), 0u);
  EXPECT_EQ(log_term_at(history, Lsn(100)), 1u);
  EXPECT_EQ(log_term_at(history, Lsn(200)), 4u);
  EXPECT_EQ(log_term_at(history, Lsn(299)), 4u);
  EXPECT_EQ(log_term_at(history, Lsn(5000)), 6u);
  EXPECT_EQ(cut_history(history, Lsn(200)).size(), 3u);
}

TEST(TermHistory, OnlyRisingTermsAtPositionsThatDoNotFallAreValid) {
  EXPECT_TRUE(is_valid_history(TermHistory{}));
  EXPECT_TRUE(is_valid_history(TermHistory{{1, Lsn(8)}, {2, Lsn(8)}}));
  EXPECT_FALSE(is_valid_history(TermHistory{{0, Lsn(8)}}));
  EXPECT_FALSE(is_valid_history(TermHistory{{1, Lsn(0)}}));
  EXPECT_FALSE(is_valid_history(TermHistory{{2, Lsn(8)}, {2, Lsn(16)}}));
  EXPECT_FALSE(is_valid_history(TermHistory{{1, Lsn(8)}, {2, Lsn(7)}}));
}

TEST(TermHistory, LogsForkWhereTheirTermsPart) {
  const TermHistory base{{1, Lsn(100)}};
  EXPECT_EQ(fork_point(base, Lsn(500), base), Lsn(500));
  EXPECT_EQ(fork_point({}, Lsn(50), base), Lsn(50));
  EXPECT_EQ(fork_point(base, Lsn(500), TermHistory{{1, Lsn(100)}, {2, Lsn(400)}}), Lsn(400));
  EXPECT_EQ(fork_point(TermHistory{{1, Lsn(100)}, {2, Lsn(300)}}, Lsn(500), TermHistory{{1, Lsn(100)}, {3, Lsn(400)}}),
            Lsn(300));
  EXPECT_EQ(fork_point(TermHistory{{1, Lsn(100)}, {2, Lsn(500)}}, Lsn(500), TermHistory{{1, Lsn(100)}, {3, Lsn(500)}}),
            Lsn(500));
}

TEST(TermHistory, AReaderAgreesIfEveryByteItHasIsOfTheSameTerm) {
  const TermHistory local{{1, Lsn(100)}, {2, Lsn(300)}};
  EXPECT_TRUE(histories_agree(local, TermHistory{{1, Lsn(100)}, {3, Lsn(300)}}, Lsn(300)));
  EXPECT_FALSE(histories_agree(local, TermHistory{{1, Lsn(100)}, {3, Lsn(300)}}, Lsn(301)));
  EXPECT_TRUE(histories_agree(local, TermHistory{{1, Lsn(100)}}, Lsn(300)));
  EXPECT_FALSE(histories_agree(local, TermHistory{{1, Lsn(100)}}, Lsn(400)));
  EXPECT_TRUE(histories_agree({}, local, Lsn(100)));
}

// The reader's history has terms 1, 2 and 4. Term 3 is missing because it also began at LSN 300, but committed nothing.
TEST(TermHistory, ASafekeeperDisagreesOnlyIfItHasCommittedWalOfAnotherTerm) {
  const TermHistory reader_history{{1, Lsn(100)}, {2, Lsn(200)}, {4, Lsn(300)}};
  const auto fit = [&](uint64_t reader_lsn, const TermHistory& remote, uint64_t commit) {
    return compare_histories(reader_history, Lsn(reader_lsn), remote, Lsn(commit));
  };
  const TermHistory two{{1, Lsn(100)}, {2, Lsn(200)}};
  const auto then = [](TermHistory history, uint64_t term, uint64_t lsn) {
    history.push_back({term, Lsn(lsn)});
    return history;
  };
  EXPECT_EQ(fit(400, reader_history, 350), HistoryMatch::kAgrees);
  EXPECT_EQ(fit(400, then(reader_history, 7, 400), 500), HistoryMatch::kAgrees);
  EXPECT_EQ(fit(300, two, 250), HistoryMatch::kAgrees);
  EXPECT_EQ(fit(301, two, 300), HistoryMatch::kLags);
  EXPECT_EQ(fit(400, {{1, Lsn(100)}}, 200), HistoryMatch::kLags);
  EXPECT_EQ(fit(400, then(two, 3, 300), 300), HistoryMatch::kLags);
  EXPECT_EQ(fit(400, then(two, 5, 300), 301), HistoryMatch::kDisagrees);
  EXPECT_EQ(fit(400, then(reader_history, 5, 350), 351), HistoryMatch::kDisagrees);
  // Conflicting committed WAL is a disagreement even if the safekeeper's last term is older.
  EXPECT_EQ(fit(301, two, 301), HistoryMatch::kDisagrees);
  EXPECT_EQ(fit(400, then(two, 3, 300), 301), HistoryMatch::kDisagrees);
  // A safekeeper whose last term is later than the reader's does not conflict while nothing is committed in that term.
  EXPECT_EQ(fit(400, then(two, 5, 300), 300), HistoryMatch::kLags);
  EXPECT_EQ(compare_histories({}, Lsn(50), reader_history, Lsn(400)), HistoryMatch::kAgrees);
}

// A complete history. from_term() returns it with its beginning pruned.
const TermHistory kFullHistory{{1, Lsn(100)}, {2, Lsn(200)}, {4, Lsn(300)}, {5, Lsn(400)}};
TermHistory from_term(uint64_t term) {
  TermHistory remaining_text = kFullHistory;
  std::erase_if(remaining_text, [&](const TermSwitch& entry) { return entry.term < term; });
  return remaining_text;
}

TEST(TermHistory, PruningChangesNoProvableForkPoint) {
  const TermHistory logs[] = {{{1, Lsn(100)}, {2, Lsn(200)}, {4, Lsn(300)}, {6, Lsn(350)}},
                              {{1, Lsn(100)}, {2, Lsn(200)}, {4, Lsn(300)}, {5, Lsn(400)}, {7, Lsn(450)}},
                              kFullHistory};
  int proven = 0;
  for (const TermHistory& other : logs) {
    for (size_t i = 0; i < kFullHistory.size(); ++i) {
      for (size_t j = 0; j < other.size(); ++j) {
        const TermHistory local(kFullHistory.begin() + static_cast<ptrdiff_t>(i), kFullHistory.end());
        const TermHistory remote(other.begin() + static_cast<ptrdiff_t>(j), other.end());
        for (uint64_t flush = 100; flush <= 500; flush += 25) {
          // Real histories prune only entries that all logs agree on. So skip the cases in which a pruned history would
          // begin after the LSN at which the two logs diverge.
          const Lsn fork = *fork_point(kFullHistory, Lsn(flush), other);
          if (remote.front().lsn > *fork_point(kFullHistory, Lsn(500), other) ||
              local.front().lsn > *fork_point(kFullHistory, Lsn(500), other))
            continue;
          const auto found = fork_point(local, Lsn(flush), remote);
          if (!found) continue;
          ++proven;
          EXPECT_EQ(*found, fork) << to_string(local) << " up to " << flush << " beside " << to_string(remote);
        }
      }
    }
  }
  EXPECT_GT(proven, 400);
}

TEST(TermHistory, AnUnprovableForkPointIsUnknown) {
  EXPECT_EQ(fork_point(TermHistory{{1, Lsn(100)}, {2, Lsn(200)}}, Lsn(250), from_term(4)), std::nullopt);
  EXPECT_EQ(fork_point(from_term(4), Lsn(350), TermHistory{{1, Lsn(100)}, {2, Lsn(200)}}), std::nullopt);
  EXPECT_EQ(fork_point({}, Lsn(250), kFullHistory), std::nullopt);
  EXPECT_EQ(fork_point(from_term(2), Lsn(450), from_term(4)), Lsn(450));
  EXPECT_EQ(fork_point(from_term(5), Lsn(250), from_term(4)), Lsn(250))
      << "WAL before the start of both pruned histories is common to all logs";
  EXPECT_FALSE(histories_agree(TermHistory{{1, Lsn(100)}, {2, Lsn(200)}}, from_term(4), Lsn(250)));

  const TermHistory early{{1, Lsn(100)}, {2, Lsn(200)}};
  EXPECT_EQ(compare_histories(early, Lsn(250), from_term(4), Lsn(500)), HistoryMatch::kAgrees)
      << "a reader that was reset to an earlier state must still match";
  EXPECT_EQ(compare_histories(early, Lsn(350), from_term(4), Lsn(500)), HistoryMatch::kPruned);
  EXPECT_EQ(compare_histories(early, Lsn(250), from_term(2), Lsn(500)), HistoryMatch::kAgrees);
  EXPECT_EQ(compare_histories(from_term(4), Lsn(350), early, Lsn(300)), HistoryMatch::kLags);
  EXPECT_EQ(compare_histories(from_term(4), Lsn(350), early, Lsn(301)), HistoryMatch::kDisagrees);
  EXPECT_EQ(compare_histories(from_term(4), Lsn(350), {}, Lsn(100)), HistoryMatch::kLags);
  EXPECT_EQ(compare_histories(from_term(4), Lsn(450), from_term(5), Lsn(500)), HistoryMatch::kAgrees);
}

TEST(TermHistory, AHistoryThatIsCutKeepsItsFirstEntry) {
  EXPECT_EQ(cut_history(from_term(4), Lsn(250)), (TermHistory{{4, Lsn(300)}}))
      << "the first entry must stay, because it records where the history starts";
  EXPECT_EQ(log_term_at(from_term(4), Lsn(250)), 0u);
}

TEST(PrimaryHistory, APageserverConflictsIfItHoldsWalOutsideThePrimarysLog) {
  using wire::PrimaryHistoryMatch;
  const TermHistory elected{{1, Lsn(100)}, {2, Lsn(200)}, {5, Lsn(300)}};
  const auto fit = [&](const TermHistory& reader_history, uint64_t reader_lsn) {
    return wire::compare_primary_history(reader_history, Lsn(reader_lsn), elected);
  };
  EXPECT_EQ(fit({}, 100), PrimaryHistoryMatch::kNotYet);
  EXPECT_EQ(fit({{1, Lsn(100)}}, 150), PrimaryHistoryMatch::kNotYet);
  EXPECT_EQ(fit({{1, Lsn(100)}, {2, Lsn(200)}, {3, Lsn(300)}}, 300), PrimaryHistoryMatch::kNotYet)
      << "term 3 must not conflict, because it committed no WAL";
  EXPECT_EQ(fit(elected, 300), PrimaryHistoryMatch::kNotYet);
  EXPECT_EQ(fit(elected, 301), PrimaryHistoryMatch::kSame);
  EXPECT_EQ(fit({{5, Lsn(300)}, {6, Lsn(400)}}, 500), PrimaryHistoryMatch::kSame)
      << "a later term is not a conflict, because fencing handles a replaced primary";
  EXPECT_EQ(fit({{6, Lsn(400)}}, 500), PrimaryHistoryMatch::kNotYet)
      << "a history with only a later term is not a conflict either";

  EXPECT_EQ(fit({{1, Lsn(100)}, {2, Lsn(200)}}, 301), PrimaryHistoryMatch::kConflicts)
      << "WAL of an earlier term past the primary's start must conflict";
  EXPECT_EQ(fit({{1, Lsn(100)}, {2, Lsn(200)}, {6, Lsn(300)}}, 400), PrimaryHistoryMatch::kConflicts);
  EXPECT_EQ(fit({{1, Lsn(100)}, {2, Lsn(200)}, {5, Lsn(350)}}, 400), PrimaryHistoryMatch::kConflicts)
      << "the same term with a different start LSN must conflict";
  EXPECT_EQ(fit({{1, Lsn(100)}, {3, Lsn(200)}}, 300), PrimaryHistoryMatch::kConflicts)
      << "WAL of a different term must conflict even if it ends at the same LSN";
}

TEST(Quorum, QuorumLsnIsTheHighestThatAQuorumHasReached) {
  EXPECT_EQ(majority(1), 1u);
  EXPECT_EQ(majority(2), 2u);
  EXPECT_EQ(majority(3), 2u);
  EXPECT_EQ(majority(4), 3u);
  EXPECT_EQ(quorum_lsn({Lsn(5), Lsn(9), Lsn(7)}, 2), Lsn(7));
  EXPECT_EQ(quorum_lsn({Lsn(5)}, 2), Lsn());
}

}  // namespace
}  // namespace helium
