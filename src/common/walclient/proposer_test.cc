#include "common/walclient/proposer.h"

#include <gtest/gtest.h>

#include "common/base/bytes.h"
#include "common/walclient/wal_buffer.h"

namespace helium::walclient {
namespace {

const ProposerId kMe{{9}};

wire::VoteReply vote(uint64_t term, TermHistory history, Lsn flush, bool granted = true) {
  return {.generation = 1, .term = term, .granted = granted, .flush_lsn = flush, .history = std::move(history)};
}
wire::AppendReply ack(uint64_t term, uint64_t log_term, Lsn flush, uint32_t generation = 1) {
  return {.generation = generation, .term = term, .log_term = log_term, .flush_lsn = flush};
}

std::vector<wire::Member> list(const std::vector<uint64_t>& ids) {
  std::vector<wire::Member> members;
  for (const uint64_t id : ids) members.push_back({id, "host", 5454, 7676});
  return members;
}
const wire::Membership kThree{1, list({1, 2, 3}), {}, {}};
const wire::Membership kJoint{2, list({1, 2, 3}), list({1, 2, 4}), {}};
const wire::Membership kAfter{3, list({1, 2, 4}), {}, list({1, 2, 3})};

void greet(Proposer& proposer, uint64_t id, uint64_t term, const wire::Membership& membership = kThree,
           bool filling = false) {
  proposer.on_greeting(id, {.term = term, .filling = filling, .membership = membership});
}

Proposer candidate(uint64_t term) {
  Proposer proposer(kMe);
  greet(proposer, 1, term - 1);
  greet(proposer, 2, 0);
  EXPECT_EQ(proposer.next_term(), term);
  proposer.request_votes(term);
  return proposer;
}

// Returns a proposer that safekeepers 1 and 2 have elected in membership generation 1. Its term starts at LSN 1000,
// which is already committed.
Proposer elected_proposer(uint64_t term) {
  Proposer proposer = candidate(term);
  proposer.on_vote(1, vote(term, {}, Lsn(1000)));
  proposer.on_vote(2, vote(term, {}, Lsn(1000)));
  proposer.on_ack(1, ack(term, term, Lsn(1000)));
  EXPECT_TRUE(proposer.on_ack(2, ack(term, term, Lsn(1000))));
  return proposer;
}

TEST(ProposerElection, ChoosesATermAboveAllThatAMajorityReports) {
  Proposer proposer(kMe);
  EXPECT_EQ(proposer.next_term(), std::nullopt);
  greet(proposer, 1, 4);
  greet(proposer, 7, 9);  // Not a member.
  EXPECT_EQ(proposer.next_term(), std::nullopt);
  greet(proposer, 2, 6);
  EXPECT_EQ(proposer.next_term(), 7u);
}

TEST(ProposerElection, AStartNeverOutbidsALaterOneAndEndsWhenThatLeavesNoQuorum) {
  const wire::TermRange owned = wire::TermRange::of_start(5);
  Proposer proposer(kMe, {.owned = owned});
  greet(proposer, 1, 4);
  greet(proposer, 2, owned.end);
  EXPECT_EQ(proposer.next_term(), std::nullopt);
  greet(proposer, 3, 6);
  EXPECT_EQ(proposer.next_term(), owned.begin);
  EXPECT_EQ(proposer.terms(), (EarlierTerms{.highest = 6, .settled = 6, .owned = owned}));
  EXPECT_EQ(proposer.fenced_by(), std::nullopt);
  greet(proposer, 3, owned.end);
  EXPECT_EQ(proposer.fenced_by(), owned.end);
}

// Safekeepers 2 and 3 could not write for a while, so only 1 holds the votes that this compute's earlier proposers
// requested.
TEST(ProposerElection, EarlierVotesForTheSameComputeAreNoConflict) {
  Proposer proposer(kMe, {.highest = 7});
  greet(proposer, 2, 4);
  greet(proposer, 3, 4);
  EXPECT_EQ(proposer.next_term(), 8u)
      << "the next term must exceed the proposer's earlier terms, even if no safekeeper reports them";
  proposer.request_votes(8);
  proposer.on_vote(2, vote(8, {}, Lsn(10)));
  EXPECT_EQ(proposer.on_vote(3, vote(8, {}, Lsn(10))), Proposer::Election::kWon);
  greet(proposer, 1, 7);
  EXPECT_EQ(proposer.fenced_by(), std::nullopt);
}

// Safekeeper 3 has promised a later term to another compute, which died or cannot get a majority. That must not stop
// this compute.
TEST(ProposerFence, APromiseOfAMinorityDoesNotFence) {
  Proposer proposer(kMe);
  greet(proposer, 1, 5);
  greet(proposer, 2, 5);
  proposer.request_votes(6);
  proposer.on_vote(1, vote(6, {}, Lsn(1000)));
  proposer.on_vote(2, vote(6, {}, Lsn(1000)));
  greet(proposer, 3, 120);
  EXPECT_EQ(proposer.election(), Proposer::Election::kWon);
  proposer.on_ack(1, ack(6, 6, Lsn(1000)));
  EXPECT_TRUE(proposer.on_ack(2, ack(6, 6, Lsn(1000))));
  greet(proposer, 3, 121);
  EXPECT_EQ(proposer.fenced_by(), std::nullopt);
  proposer.on_ack(1, ack(6, 6, Lsn(2000)));
  EXPECT_TRUE(proposer.on_ack(2, ack(6, 6, Lsn(2000))));
  EXPECT_FALSE(proposer.is_abandoned({1, 2, 3}));
  EXPECT_TRUE(proposer.is_abandoned({1, 3})) << "with safekeeper 2 down, only a later term can reach a majority";
  EXPECT_FALSE(proposer.is_abandoned({1})) << "with one safekeeper up, a later term cannot reach a majority either";
}

// Members 2 and 3 have promised a later term, and may be about to elect another compute.
TEST(ProposerFence, PromisesOfAMajorityDoNotFenceAndAreRespectedAtFirst) {
  Proposer proposer = elected_proposer(6);
  greet(proposer, 2, 8);
  greet(proposer, 3, 8);
  EXPECT_EQ(proposer.fenced_by(), std::nullopt);
  EXPECT_TRUE(proposer.is_abandoned({1, 2, 3}));
  const auto meets_them = [](Proposer& next) {
    greet(next, 1, 6);
    for (const uint64_t id : {2, 3}) {
      greet(next, id, 8);
      next.on_vote(id, vote(8, {{6, Lsn(1000)}}, Lsn(1000), false));
    }
  };
  EXPECT_EQ(proposer.terms(), (EarlierTerms{.highest = 8, .settled = 6, .won = 6, .was_elected = true}));
  Proposer next(kMe, proposer.terms());
  meets_them(next);
  EXPECT_EQ(next.next_term(), std::nullopt);
  Proposer after_that(kMe, next.terms());
  meets_them(after_that);
  EXPECT_EQ(after_that.next_term(), 9u) << "the proposer must move past term 8, because no WAL was written in it";
  EXPECT_EQ(after_that.fenced_by(), std::nullopt);
}

TEST(ProposerFence, WalOfALaterTermFencesTheProposer) {
  Proposer proposer = elected_proposer(6);
  greet(proposer, 3, 7);
  const auto probe = proposer.log_term_probe(3);
  ASSERT_TRUE(probe.has_value());
  EXPECT_LT(probe->term, 6u) << "the probe must use an old term, so that it cannot raise the promised term";
  proposer.on_vote(3, vote(7, {{6, Lsn(1000)}}, Lsn(1500), false));
  EXPECT_EQ(proposer.fenced_by(), std::nullopt)
      << "a promised term in which no WAL was written must not fence the proposer";
  EXPECT_EQ(proposer.log_term_probe(3), std::nullopt);
  greet(proposer, 3, 7);
  EXPECT_TRUE(proposer.log_term_probe(3).has_value())
      << "the proposer must probe the safekeeper again after each greeting";
  proposer.on_vote(3, vote(7, {{6, Lsn(1000)}, {7, Lsn(1500)}}, Lsn(1500), false));
  EXPECT_EQ(proposer.fenced_by(), 7u);
}

TEST(ProposerFence, BeforeItsStartIsCommittedATermIsLostAndALaterOneTried) {
  Proposer proposer = candidate(6);
  proposer.on_vote(1, vote(6, {}, Lsn(1000)));
  ASSERT_EQ(proposer.on_vote(2, vote(6, {}, Lsn(1000))), Proposer::Election::kWon);
  proposer.on_ack(1, ack(7, 0, Lsn(1000)));
  EXPECT_EQ(proposer.election(), Proposer::Election::kWon);
  proposer.on_ack(2, ack(7, 0, Lsn(1000)));
  EXPECT_EQ(proposer.election(), Proposer::Election::kLost);
  EXPECT_EQ(proposer.fenced_by(), std::nullopt);
  greet(proposer, 1, 7);
  greet(proposer, 2, 7);
  EXPECT_EQ(proposer.next_term(), 8u);
}

// The compute has won and committed terms up to 7, and has requested term 8.
constexpr EarlierTerms kMine{.highest = 8, .settled = 8, .won = 7, .was_elected = true};

// Simulates a member's greeting and its reply to log_term_probe().
void report_log_term(Proposer& proposer, uint64_t id, uint64_t term, uint64_t log_term) {
  greet(proposer, id, term);
  ASSERT_TRUE(proposer.log_term_probe(id).has_value());
  proposer.on_vote(id, vote(term, {{log_term, Lsn(10)}}, Lsn(10), false));
}

TEST(ProposerRestart, IsFencedIfAnotherComputeHasWritten) {
  Proposer proposer(kMe, kMine);
  greet(proposer, 1, 7);
  report_log_term(proposer, 2, 8, 7);
  EXPECT_EQ(proposer.fenced_by(), std::nullopt) << "WAL of the proposer's own earlier term must not fence it";
  report_log_term(proposer, 3, 8, 8);
  EXPECT_EQ(proposer.fenced_by(), 8u)
      << "the proposer must be fenced, because another compute won the term that it had requested";
}

TEST(ProposerRestart, ACompetingCandidateIsNotOutbidAtOnce) {
  Proposer proposer(kMe, kMine);
  greet(proposer, 1, 7);
  greet(proposer, 2, 8);
  EXPECT_EQ(proposer.next_term(), std::nullopt) << "the proposer must wait until safekeeper 2 reports its log term";
  report_log_term(proposer, 2, 9, 7);
  EXPECT_EQ(proposer.next_term(), std::nullopt)
      << "the proposer must wait, because safekeepers 2 and 3 may have elected another proposer";
  EXPECT_EQ(proposer.fenced_by(), std::nullopt);
  Proposer lucky = proposer;
  greet(lucky, 3, 7);
  EXPECT_EQ(lucky.next_term(), 10u)
      << "the proposer may continue, because safekeepers 1 and 3 did not vote for the other candidate";
  // The other compute was not elected while this proposer waited, so the next proposer proceeds.
  EXPECT_EQ(proposer.terms(), (EarlierTerms{.highest = 9, .settled = 9, .won = 7, .was_elected = true}));
  Proposer next(kMe, proposer.terms());
  greet(next, 1, 7);
  report_log_term(next, 2, 9, 7);
  EXPECT_EQ(next.next_term(), 10u);
  // A compute that was never elected takes over at once.
  Proposer first(kMe, {.highest = 7});
  greet(first, 1, 9);
  greet(first, 2, 9);
  EXPECT_EQ(first.next_term(), 10u);
}

// A membership change can raise a safekeeper's term without any election. The safekeeper then refuses to vote for that
// term, so a refused vote does not show that another compute has taken over.
TEST(ProposerRestart, ARefusedVoteDoesNotFence) {
  Proposer proposer(kMe, kMine);
  greet(proposer, 1, 7);
  greet(proposer, 2, 7);
  proposer.request_votes(9);
  proposer.on_vote(2, vote(9, {{7, Lsn(10)}}, Lsn(10)));
  proposer.on_vote(1, vote(9, {{7, Lsn(10)}}, Lsn(10), false));
  EXPECT_EQ(proposer.on_vote(3, vote(9, {{7, Lsn(10)}}, Lsn(10), false)), Proposer::Election::kLost);
  EXPECT_EQ(proposer.fenced_by(), std::nullopt);
  report_log_term(proposer, 1, 9, 7);
  report_log_term(proposer, 2, 9, 7);
  EXPECT_EQ(proposer.next_term(), 10u);
}

TEST(ProposerRule1, TheLogTermDecidesBeforeTheLength) {
  Proposer proposer = candidate(6);
  // Safekeeper 1 has more WAL, but its last WAL is of term 3. Safekeeper 2 has WAL of term 4, so it determines the
  // start of the new term.
  EXPECT_EQ(proposer.on_vote(1, vote(6, {{3, Lsn(100)}}, Lsn(600))), Proposer::Election::kWaiting);
  EXPECT_EQ(proposer.on_vote(2, vote(6, {{3, Lsn(100)}, {4, Lsn(500)}}, Lsn(550))), Proposer::Election::kWon);
  EXPECT_EQ(proposer.start_lsn(), Lsn(550));
  EXPECT_EQ(proposer.donor(), 2u);
  EXPECT_EQ(proposer.history(), (TermHistory{{3, Lsn(100)}, {4, Lsn(500)}, {6, Lsn(550)}}));
}

TEST(ProposerRule1, InOneLogTermTheLongerOneWins) {
  Proposer proposer = candidate(6);
  proposer.on_vote(1, vote(6, {{4, Lsn(100)}}, Lsn(1000)));
  EXPECT_EQ(proposer.on_vote(3, vote(6, {{4, Lsn(100)}}, Lsn(600))), Proposer::Election::kWon);
  EXPECT_EQ(proposer.start_lsn(), Lsn(1000));
  EXPECT_EQ(proposer.donor(), 1u);
  EXPECT_EQ(proposer.members_with(Lsn(1000)), std::vector<uint64_t>{1})
      << "the donor has WAL up to the term's start even before it adopts the term history";
  EXPECT_TRUE(proposer.members_with(Lsn(1001)).empty());
  proposer.on_ack(2, ack(6, 6, Lsn(1001)));
  EXPECT_EQ(proposer.members_with(Lsn(1001)), std::vector<uint64_t>{2});
}

TEST(ProposerRule2, TheStartIsCommittedOnceAMajorityHasAdoptedIt) {
  Proposer proposer = candidate(6);
  proposer.on_vote(1, vote(6, {{4, Lsn(100)}}, Lsn(1000)));
  proposer.on_vote(2, vote(6, {{4, Lsn(100)}}, Lsn(600)));
  EXPECT_FALSE(proposer.commit_lsn().is_valid()) << "votes alone must not set the commit LSN";
  EXPECT_FALSE(proposer.on_ack(1, ack(6, 6, Lsn(1000))));
  EXPECT_FALSE(proposer.on_ack(2, ack(6, 4, Lsn(600))))
      << "safekeeper 2 must not count until its WAL reaches the term's start";
  EXPECT_TRUE(proposer.on_ack(2, ack(6, 6, Lsn(1000))));
  EXPECT_EQ(proposer.commit_lsn(), Lsn(1000));
}

TEST(ProposerRule5, AcknowledgementsOfOtherTermsAreVoid) {
  Proposer proposer = candidate(6);
  proposer.on_vote(1, vote(6, {}, Lsn(1000)));
  proposer.on_vote(2, vote(6, {}, Lsn(1000)));
  proposer.on_ack(1, ack(6, 6, Lsn(2000)));
  EXPECT_FALSE(proposer.on_ack(2, ack(5, 5, Lsn(2000))));
  EXPECT_FALSE(proposer.on_ack(2, ack(7, 6, Lsn(2000))));
  EXPECT_FALSE(proposer.on_ack(8, ack(6, 6, Lsn(2000)))) << "an acknowledgement from a non-member must not count";
}

TEST(ProposerElection, RefusalsOfAMajorityLoseTheTermAndALaterOneCanBeTried) {
  Proposer proposer = candidate(6);
  EXPECT_EQ(proposer.on_vote(1, vote(6, {}, Lsn(10), false)), Proposer::Election::kWaiting);
  EXPECT_EQ(proposer.on_vote(1, vote(6, {}, Lsn(10), false)), Proposer::Election::kWaiting)
      << "a duplicate rejection must count only once";
  EXPECT_EQ(proposer.on_vote(2, vote(9, {}, Lsn(10), false)), Proposer::Election::kLost);
  EXPECT_EQ(proposer.next_term(), std::nullopt) << "after a lost election the proposer must wait for new greetings";
  greet(proposer, 1, 6);
  greet(proposer, 3, 6);
  EXPECT_EQ(proposer.next_term(), 10u);
  proposer.request_votes(10);
  EXPECT_EQ(proposer.on_vote(3, vote(6, {}, Lsn(10))), Proposer::Election::kWaiting)
      << "a vote for an earlier term must be ignored";
  proposer.on_vote(1, vote(10, {}, Lsn(10)));
  EXPECT_EQ(proposer.on_vote(2, vote(10, {}, Lsn(10))), Proposer::Election::kWon);
  EXPECT_EQ(proposer.fenced_by(), std::nullopt);
}

TEST(ProposerPreVote, NoTermIsRequestedWithoutAQuorumOfGreetings) {
  Proposer proposer(kMe);
  greet(proposer, 1, 4);
  greet(proposer, 2, 4);
  proposer.on_disconnected(2);
  EXPECT_EQ(proposer.next_term(), std::nullopt) << "one connected safekeeper out of three is not a quorum";
  greet(proposer, 2, 4);
  EXPECT_EQ(proposer.next_term(), 5u);
  // A joint membership needs a majority of both member lists.
  Proposer joint(kMe);
  greet(joint, 2, 4, kJoint);
  greet(joint, 3, 4, kJoint);
  EXPECT_EQ(joint.next_term(), std::nullopt);
  greet(joint, 4, 0, kJoint, true);
  EXPECT_EQ(joint.next_term(), std::nullopt)
      << "a new member that is still copying WAL must not count toward the quorum";
  greet(joint, 4, 4, kJoint);
  EXPECT_EQ(joint.next_term(), 5u);
  // Acceptors with an older generation would refuse a request in the newer one.
  Proposer mixed(kMe);
  greet(mixed, 1, 4, kJoint);
  greet(mixed, 2, 4, kThree);
  EXPECT_EQ(mixed.next_term(), std::nullopt);
  EXPECT_TRUE(mixed.lags(2));
  greet(mixed, 3, 4, kThree);
  EXPECT_EQ(mixed.next_term(), 5u) << "a membership that only a minority has accepted must not block the election";
  EXPECT_EQ(mixed.request_votes(5).generation, 1u);
  EXPECT_FALSE(mixed.may_vote(1));
}

TEST(ProposerRule9, AJointMembershipCommitsByBothHalvesAndTheTermStays) {
  Proposer proposer = elected_proposer(6);
  EXPECT_TRUE(proposer.on_membership(1, 6, kJoint));
  EXPECT_FALSE(proposer.on_membership(2, 6, kJoint)) << "a membership that is already known must not count as a change";
  EXPECT_EQ(proposer.generation_of(3), 0u);
  EXPECT_EQ(proposer.elected_message(1).generation, 2u);
  EXPECT_EQ(proposer.elected_message(1).term, 6u);
  EXPECT_FALSE(proposer.on_ack(3, ack(6, 6, Lsn(2000), 1)));
  EXPECT_FALSE(proposer.on_ack(2, ack(6, 6, Lsn(2000), 2)));
  EXPECT_FALSE(proposer.on_ack(4, ack(6, 6, Lsn(2000), 2)))
      << "safekeepers 2 and 4 are a majority of the new members only";
  EXPECT_EQ(proposer.commit_lsn(), Lsn(1000))
      << "safekeeper 3's acknowledgement from the previous generation must not count";
  EXPECT_TRUE(proposer.on_ack(3, ack(6, 6, Lsn(1900), 2)));
  EXPECT_EQ(proposer.commit_lsn(), Lsn(1900));
  EXPECT_EQ(proposer.oldest_generation(), 2u);
  // Move to the next membership generation, in which no earlier acknowledgement counts and safekeeper 3 is not a
  // member.
  EXPECT_TRUE(proposer.on_membership(4, 6, kAfter));
  EXPECT_FALSE(proposer.on_ack(3, ack(6, 6, Lsn(3000), 3))) << "an acknowledgement from a non-member must not count";
  EXPECT_FALSE(proposer.on_ack(4, ack(6, 6, Lsn(3000), 3)));
  EXPECT_TRUE(proposer.on_ack(1, ack(6, 6, Lsn(2500), 3)));
  EXPECT_EQ(proposer.commit_lsn(), Lsn(2500));
  EXPECT_FALSE(proposer.is_known(3));
}

TEST(ProposerRule9, AHalfMadeChangeStopsNothing) {
  Proposer proposer = elected_proposer(6);
  // Simulate a membership change that was interrupted after only safekeeper 1 had accepted the joint membership.
  proposer.on_membership(1, 6, kJoint);
  EXPECT_FALSE(proposer.on_ack(1, ack(6, 6, Lsn(2000), 2)));
  EXPECT_FALSE(proposer.on_ack(2, ack(6, 6, Lsn(2000), 1)));
  EXPECT_TRUE(proposer.on_ack(3, ack(6, 6, Lsn(2000), 1)))
      << "safekeepers 2 and 3 are still a majority of generation 1";
}

TEST(ProposerRule9, AcknowledgementsCountOnlyOnceTheirGenerationIsKnown) {
  Proposer proposer = elected_proposer(6);
  proposer.on_ack(1, ack(6, 6, Lsn(2000), 2));
  EXPECT_FALSE(proposer.on_ack(2, ack(6, 6, Lsn(2000), 2)));
  EXPECT_EQ(proposer.commit_lsn(), Lsn(1000));
  proposer.on_membership(1, 6, kJoint);
  proposer.on_ack(1, ack(6, 6, Lsn(2000), 2));
  EXPECT_TRUE(proposer.on_ack(2, ack(6, 6, Lsn(2000), 2)));
}

TEST(ProposerRule8, ANewcomerThatIsBeingFilledDoesNotCount) {
  Proposer proposer = elected_proposer(6);
  proposer.on_membership(1, 6, kJoint);
  wire::AppendReply filling = ack(6, 6, Lsn(2000), 2);
  filling.filling = true;
  proposer.on_ack(2, ack(6, 6, Lsn(2000), 2));
  proposer.on_ack(3, ack(6, 6, Lsn(2000), 2));
  EXPECT_FALSE(proposer.on_ack(4, filling));
  filling.filling = false;
  EXPECT_TRUE(proposer.on_ack(4, filling));
}

TEST(ProposerRule9, ATermWhoseStartIsNotCommittedDiesWithItsGeneration) {
  // A term's start LSN must not be committed in a later membership, because its new members never voted for the term.
  // They may hold more WAL of an older term and count it as committed among themselves.
  Proposer proposer = candidate(6);
  proposer.on_vote(1, vote(6, {}, Lsn(1000)));
  proposer.on_vote(2, vote(6, {}, Lsn(1000)));
  ASSERT_EQ(proposer.election(), Proposer::Election::kWon);
  proposer.on_membership(1, 6, kAfter);
  EXPECT_EQ(proposer.election(), Proposer::Election::kWon)
      << "the term must stay valid, because safekeepers 2 and 3 can still commit its start";
  EXPECT_FALSE(proposer.on_ack(1, ack(6, 6, Lsn(1000), 3)));
  proposer.on_membership(2, 6, kAfter);
  EXPECT_EQ(proposer.election(), Proposer::Election::kLost);
  EXPECT_FALSE(proposer.on_ack(2, ack(6, 6, Lsn(1000), 3)));
  EXPECT_EQ(proposer.next_term(), std::nullopt);
  greet(proposer, 1, 6, kAfter);
  greet(proposer, 4, 2, kAfter);
  EXPECT_EQ(proposer.next_term(), 7u);
  EXPECT_EQ(proposer.request_votes(7).generation, 3u);
}

TEST(ProposerRule9, VotesOfOneGenerationOnly) {
  Proposer proposer = candidate(6);
  proposer.on_vote(1, vote(6, {}, Lsn(1000)));
  wire::VoteReply other = vote(6, {}, Lsn(1000));
  other.generation = 2;
  EXPECT_EQ(proposer.on_vote(2, other), Proposer::Election::kWaiting);
  EXPECT_EQ(proposer.on_vote(3, vote(6, {}, Lsn(1000))), Proposer::Election::kWon);
  // The election is also lost when too many members move to a later generation.
  Proposer left = candidate(6);
  left.on_membership(1, 6, kJoint);
  EXPECT_EQ(left.election(), Proposer::Election::kWaiting);
  left.on_membership(2, 6, kJoint);
  EXPECT_EQ(left.election(), Proposer::Election::kLost);
}

TEST(WalBuffer, KeepsTheNewestBytesWhenItChangesItsSize) {
  WalBuffer buffer(5);
  const auto all = [&] {
    std::string text;
    while (text.size() < buffer.end() - buffer.start())
      text += as_text(buffer.piece(buffer.start() + text.size(), 100));
    return text;
  };
  buffer.reset(Lsn(3));
  buffer.append(as_bytes("abcd"));
  buffer.resize(9);
  buffer.append(as_bytes("efghi"));
  EXPECT_EQ(all(), "abcdefghi");
  buffer.resize(5);
  EXPECT_EQ(all(), "efghi");
  EXPECT_EQ(buffer.end(), Lsn(12));
}

TEST(WalBuffer, KeepsTheNewestBytesAndOverwritesOnlyUnneededWal) {
  WalBuffer buffer(100);
  buffer.reset(Lsn(950));
  Bytes bytes(80);
  for (size_t i = 0; i < bytes.size(); ++i) bytes[i] = static_cast<std::byte>(i);
  buffer.append(bytes);
  EXPECT_EQ(buffer.free_space(Lsn(950)), 20u);
  EXPECT_EQ(buffer.free_space(Lsn(1000)), 70u);
  EXPECT_EQ(buffer.free_space(Lsn(5000)), 100u);
  buffer.append(ByteView(bytes).first(60));
  EXPECT_EQ(buffer.start(), Lsn(990));
  EXPECT_EQ(buffer.end(), Lsn(1090));
  EXPECT_EQ(buffer.piece(Lsn(990), 1000).size(), 10u) << "a piece must end where the ring buffer wraps around";
  const ByteView out = buffer.piece(Lsn(1020), 1000);
  ASSERT_EQ(out.size(), 70u);
  EXPECT_EQ(out[9], std::byte{79});
  EXPECT_EQ(out[10], std::byte{0});
  EXPECT_EQ(out[69], std::byte{59});
}

}  // namespace
}  // namespace helium::walclient
