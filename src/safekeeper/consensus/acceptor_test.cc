#include "safekeeper/consensus/acceptor.h"

#include <gtest/gtest.h>

#include "common/wire/term_limits.h"

namespace helium::safekeeper {
namespace {

const ProposerId kA{{1}}, kB{{2}};
const Lsn kBase(1000);

std::vector<wire::Member> list(const std::vector<uint64_t>& ids) {
  std::vector<wire::Member> members;
  for (const uint64_t id : ids) members.push_back({id, "host", 5454, 7676});
  return members;
}

AcceptorState initial_state() {
  AcceptorState state;
  state.membership = {1, list({1, 2, 3}), {}, {}};
  state.start_lsn = state.commit_lsn = kBase;
  return state;
}

// Returns an acceptor with the given history and WAL up to `flush`.
Acceptor acceptor_with(uint64_t term, TermHistory history, Lsn flush, Lsn commit = kBase) {
  AcceptorState state = initial_state();
  state.term = term;
  state.history = std::move(history);
  state.commit_lsn = commit;
  return Acceptor(1, state, flush);
}

wire::Elected elected(uint64_t term, TermHistory history) {
  return {.generation = 1, .term = term, .proposer = kA, .history = std::move(history)};
}

wire::Append append(uint64_t term, Lsn start, ByteView wal = {}) {
  return {.generation = 1, .term = term, .start_lsn = start, .wal = wal};
}

TEST(AcceptorRule1, LogTermIsTheTermAtFlushLsnNotTheLastAdopted) {
  const Acceptor lagging = acceptor_with(5, {{4, kBase}, {5, Lsn(2000)}}, Lsn(1600));
  EXPECT_EQ(lagging.log_term(), 4u);
  const auto vote = lagging.on_vote_request({.generation = 1, .term = 6, .proposer = kA});
  ASSERT_TRUE(vote.has_value());
  EXPECT_TRUE(vote->reply.granted);
  EXPECT_EQ(vote->reply.history, (TermHistory{{4, kBase}}));
  EXPECT_EQ(acceptor_with(5, {{4, kBase}, {5, Lsn(2000)}}, Lsn(2000)).log_term(), 5u)
      << "a term that starts exactly at flush_lsn must be the log term";
}

TEST(AcceptorRule4, AFollowerThatDivergedIsCutAtTheForkPoint) {
  const Acceptor acceptor = acceptor_with(5, {{3, kBase}, {5, Lsn(1200)}}, Lsn(1800));
  const auto decision = acceptor.on_elected(elected(7, {{3, kBase}, {6, Lsn(1400)}, {7, Lsn(1500)}}));
  ASSERT_TRUE(decision.has_value());
  EXPECT_EQ(decision->truncate_to, Lsn(1200))
      << "the logs diverge at 1200, where the local log has term 5 and the new log has term 3";
  EXPECT_EQ(decision->persist.history.back(), (TermSwitch{7, Lsn(1500)}));
  EXPECT_EQ(decision->persist.term, 7u);
}

TEST(AcceptorRule4, TwoEntriesWithOneStartAreNormal) {
  const Acceptor acceptor = acceptor_with(5, {{4, kBase}, {5, Lsn(1500)}}, Lsn(1500));
  const auto decision = acceptor.on_elected(elected(6, {{4, kBase}, {6, Lsn(1500)}}));
  ASSERT_TRUE(decision.has_value());
  EXPECT_EQ(decision->truncate_to, Lsn(1500));
}

TEST(AcceptorRule4, CommittedWalIsNeverCutOff) {
  const Acceptor acceptor = acceptor_with(5, {{5, kBase}}, Lsn(1800), Lsn(1600));
  const auto decision = acceptor.on_elected(elected(7, {{5, kBase}, {7, Lsn(1500)}}));
  ASSERT_FALSE(decision.has_value());
  EXPECT_EQ(decision.error().code, ErrorCode::kCorrupt);
}

TEST(AcceptorRule5, VoteIsGrantedOnceAndRepeatedForTheSameProposer) {
  Acceptor acceptor(1, initial_state(), kBase);
  const auto first = acceptor.on_vote_request({.generation = 1, .term = 3, .proposer = kA});
  ASSERT_TRUE(first->reply.granted);
  ASSERT_TRUE(first->persist.has_value());
  acceptor.install(*first->persist);

  const auto again = acceptor.on_vote_request({.generation = 1, .term = 3, .proposer = kA});
  EXPECT_EQ(again->reply, first->reply);
  EXPECT_FALSE(again->persist.has_value());
  const auto other_changer = acceptor.on_vote_request({.generation = 1, .term = 3, .proposer = kB});
  EXPECT_FALSE(other_changer->reply.granted);
  const auto lower = acceptor.on_vote_request({.generation = 1, .term = 2, .proposer = kB});
  EXPECT_FALSE(lower->reply.granted);
  EXPECT_EQ(lower->reply.term, 3u);
  // The vote survives a crash.
  const Acceptor reopened(1, acceptor.state(), kBase);
  EXPECT_FALSE(reopened.on_vote_request({.generation = 1, .term = 3, .proposer = kB})->reply.granted);
  EXPECT_TRUE(reopened.on_vote_request({.generation = 1, .term = 3, .proposer = kA})->reply.granted);
}

TEST(AcceptorTerms, TooHighTermChangesNothing) {
  const Acceptor acceptor = acceptor_with(5, {{5, kBase}}, Lsn(1800));
  for (const uint64_t term : {UINT64_MAX, wire::kTermMax, 5 + wire::kTermStep + 1}) {
    const auto vote = acceptor.on_vote_request({.generation = 1, .term = term, .proposer = kA});
    ASSERT_FALSE(vote.has_value()) << term;
    EXPECT_EQ(vote.error().code, ErrorCode::kInvalid);
    EXPECT_FALSE(acceptor.on_elected(elected(term, {{5, kBase}, {term, Lsn(1800)}})).has_value());
    EXPECT_FALSE(acceptor.on_catch_up(1, term, {{5, kBase}, {term, Lsn(1800)}}).has_value());
    EXPECT_FALSE(acceptor.on_fill({.generation = 1, .term = term, .log_term = 5, .flush_lsn = Lsn(1800)}).persist);
  }
  EXPECT_TRUE(acceptor.on_vote_request({.generation = 1, .term = 5 + wire::kTermStep, .proposer = kA}).has_value());
}

TEST(AcceptorRule5, AppendsOfAnEarlierTermAreRefusedAfterAVote) {
  Acceptor acceptor = acceptor_with(3, {{3, kBase}}, Lsn(1100));
  EXPECT_TRUE(acceptor.on_append(append(3, Lsn(1100)), Lsn(1100)).has_value());
  acceptor.install(*acceptor.on_vote_request({.generation = 1, .term = 4, .proposer = kB})->persist);
  EXPECT_EQ(acceptor.on_append(append(3, Lsn(1100)), Lsn(1100)).error().code, ErrorCode::kFenced);
  EXPECT_EQ(acceptor.on_append(append(4, Lsn(1100)), Lsn(1100)).error().code, ErrorCode::kInvalid)
      << "an append must be rejected until the term's history is adopted";
  EXPECT_EQ(acceptor.on_elected(elected(3, {{3, kBase}})).error().code, ErrorCode::kFenced);
  EXPECT_EQ(acceptor.make_append_reply().term, 4u) << "every reply carries the current term";
}

TEST(AcceptorAppend, DuplicateBytesAreSkippedAndAGapIsRefused) {
  const Acceptor acceptor = acceptor_with(3, {{3, kBase}}, Lsn(1100));
  const Bytes wal(100);
  EXPECT_EQ(acceptor.on_append(append(3, Lsn(1050), wal), Lsn(1120))->bytes_to_skip, 70u);
  EXPECT_EQ(acceptor.on_append(append(3, Lsn(1000), wal), Lsn(1120))->bytes_to_skip, 100u);
  EXPECT_EQ(acceptor.on_append(append(3, Lsn(1121), wal), Lsn(1120)).error().code, ErrorCode::kInvalid);
}

TEST(AcceptorRule6, CommitCountsOnlyInItsOwnLogTerm) {
  Acceptor lagging = acceptor_with(5, {{4, kBase}, {5, Lsn(2000)}}, Lsn(1600));
  EXPECT_FALSE(lagging.on_commit(5, Lsn(2100)));
  EXPECT_EQ(lagging.commit_lsn(), kBase);
  EXPECT_TRUE(lagging.on_commit(4, Lsn(1500)));
  lagging.on_written(Lsn(2000));
  lagging.on_flushed(Lsn(2000));
  EXPECT_TRUE(lagging.on_commit(5, Lsn(2100)));
  EXPECT_EQ(lagging.commit_lsn(), Lsn(2000)) << "commit_lsn is capped at flush_lsn";
  EXPECT_FALSE(lagging.on_commit(5, Lsn(1900))) << "commit_lsn never decreases";
}

MemberProgress peer_report(uint64_t id, uint64_t log_term, Lsn flush, Lsn commit = kBase, uint32_t generation = 1) {
  return {.safekeeper_id = id,
          .generation = generation,
          .filling = false,
          .term = log_term,
          .log_term = log_term,
          .flush_lsn = flush,
          .commit_lsn = commit};
}
bool apply_reports(Acceptor& acceptor, std::vector<MemberProgress> peers) { return acceptor.on_peer_progress(peers); }

TEST(AcceptorRule7, AMajorityInOneLogTermCommits) {
  Acceptor acceptor = acceptor_with(5, {{5, kBase}}, Lsn(1600));
  EXPECT_FALSE(apply_reports(acceptor, {peer_report(2, 4, Lsn(1600))}))
      << "a peer with a different log term must not count";
  EXPECT_FALSE(apply_reports(acceptor, {peer_report(9, 5, Lsn(1600))})) << "a report from a non-member must not count";
  EXPECT_TRUE(apply_reports(acceptor, {peer_report(2, 5, Lsn(1400))}));
  EXPECT_EQ(acceptor.commit_lsn(), Lsn(1400));
  AcceptorState five = acceptor.state();
  five.membership = {2, list({1, 2, 3, 4, 5}), {}, {}};
  acceptor.install(five);
  EXPECT_FALSE(apply_reports(acceptor, {peer_report(2, 5, Lsn(1500), kBase, 2)}))
      << "two of five members are not a majority";
  EXPECT_TRUE(apply_reports(acceptor, {peer_report(2, 5, Lsn(1900), Lsn(1700), 2)}))
      << "a commit LSN that a peer reports must be accepted without a majority of reports";
  EXPECT_EQ(acceptor.commit_lsn(), Lsn(1600));
}

TEST(AcceptorRule9, JointCommitNeedsBothMajoritiesInOneGeneration) {
  Acceptor acceptor = acceptor_with(5, {{5, kBase}}, Lsn(1600));
  AcceptorState joint = acceptor.state();
  joint.membership = {2, list({1, 2, 3}), list({1, 4, 5}), {}};
  acceptor.install(joint);
  EXPECT_FALSE(
      apply_reports(acceptor, {peer_report(2, 5, Lsn(1600), kBase, 2), peer_report(3, 5, Lsn(1600), kBase, 2)}))
      << "a majority of only the old members must not commit";
  EXPECT_FALSE(
      apply_reports(acceptor, {peer_report(2, 5, Lsn(1600), kBase, 2), peer_report(4, 5, Lsn(1600), kBase, 1)}))
      << "a report from an earlier generation must not count";
  MemberProgress newcomer = peer_report(4, 5, Lsn(1600), kBase, 2);
  newcomer.filling = true;
  EXPECT_FALSE(apply_reports(acceptor, {peer_report(2, 5, Lsn(1600), kBase, 2), newcomer}))
      << "a new member that is still copying WAL must not count (rule 8)";
  EXPECT_TRUE(
      apply_reports(acceptor, {peer_report(2, 5, Lsn(1600), kBase, 2), peer_report(4, 5, Lsn(1500), kBase, 2)}));
  EXPECT_EQ(acceptor.commit_lsn(), Lsn(1500));
}

TEST(AcceptorRule7, CatchUpRespectsTheLogTermAndThePromisedTerm) {
  const TermHistory history{{4, kBase}, {5, Lsn(2000)}};
  const Acceptor lagging = acceptor_with(5, {{4, kBase}}, Lsn(1600));
  const auto decision = lagging.on_catch_up(1, 5, history);
  ASSERT_TRUE(decision.has_value());
  EXPECT_EQ(decision->truncate_to, Lsn(1600));
  EXPECT_EQ(decision->persist.history, history);

  EXPECT_EQ(lagging.on_catch_up(1, 3, {{3, kBase}}).error().code, ErrorCode::kInvalid);
  Acceptor promised = lagging;
  promised.install(*promised.on_vote_request({.generation = 1, .term = 6, .proposer = kB})->persist);
  EXPECT_EQ(promised.on_catch_up(1, 5, history).error().code, ErrorCode::kFenced)
      << "catch-up in term 5 must be rejected, because the vote for term 6 reported this member's log";
  EXPECT_EQ(lagging.on_catch_up(1, 4, history).error().code, ErrorCode::kFenced)
      << "catch-up in term 4 must be rejected, because term 5 was promised";
  // Terms that the peer adopted but has no WAL of are left out.
  EXPECT_EQ(acceptor_with(4, {{4, kBase}}, Lsn(1600)).on_catch_up(1, 4, history)->persist.history,
            (TermHistory{{4, kBase}}));
}

TEST(AcceptorRule9, OtherGenerationsAreRefused) {
  AcceptorState state = initial_state();
  state.membership.generation = 2;
  const Acceptor acceptor(1, state, kBase);
  EXPECT_FALSE(acceptor.on_vote_request({.generation = 1, .term = 1, .proposer = kA}).has_value());
  EXPECT_FALSE(acceptor.on_vote_request({.generation = 3, .term = 1, .proposer = kA}).has_value());
  EXPECT_TRUE(acceptor.on_vote_request({.generation = 2, .term = 1, .proposer = kA}).has_value());
  EXPECT_EQ(acceptor.on_elected(elected(1, {{1, kBase}})).error().code, ErrorCode::kUnavailable);
}

// -- changes of the membership ----------------------------------------------------------------------------------------

const ChangerId kChanger{{1}}, kOtherChanger{{2}};
const wire::Membership kJoint{4, list({1, 2, 3}), list({1, 2, 4}), {}};
const wire::Membership kStable{5, list({1, 2, 4}), {}, list({1, 2, 3})};

void apply(Acceptor& acceptor, const Acceptor::MembershipDecision& decision) {
  if (decision.persist) acceptor.install(*decision.persist);
}
bool accepts(Acceptor& acceptor, const wire::Membership& membership, ChangerId changer = kChanger) {
  const auto decision = acceptor.on_accept({membership, changer});
  apply(acceptor, decision);
  return decision.reply.membership == membership;
}
bool promises(Acceptor& acceptor, uint32_t generation, ChangerId changer) {
  const auto decision = acceptor.on_prepare({generation, changer});
  apply(acceptor, decision);
  return decision.reply.promised_generation == generation && decision.reply.changer == changer;
}

TEST(AcceptorMembership, AGenerationIsPromisedOnceAndLowerOnesAreRefused) {
  Acceptor acceptor(1, initial_state(), kBase);
  EXPECT_FALSE(promises(acceptor, 1, kChanger)) << "the current generation must not be promised again";
  EXPECT_TRUE(promises(acceptor, 4, kChanger));
  EXPECT_TRUE(promises(acceptor, 4, kChanger)) << "a repeated request must succeed";
  EXPECT_FALSE(promises(acceptor, 4, kOtherChanger));
  EXPECT_FALSE(promises(acceptor, 3, kOtherChanger));
  EXPECT_FALSE(accepts(acceptor, {3, list({1, 2, 3}), list({1, 2, 5}), {}}, kOtherChanger));
  EXPECT_FALSE(accepts(acceptor, kJoint, kOtherChanger)) << "this generation is promised to another coordinator";
  EXPECT_TRUE(accepts(acceptor, kJoint));
  EXPECT_TRUE(accepts(acceptor, kJoint)) << "a repeated request must succeed";
  EXPECT_TRUE(promises(acceptor, 6, kOtherChanger));
  EXPECT_FALSE(accepts(acceptor, kStable));
  EXPECT_EQ(acceptor.state().membership, kJoint);
}

TEST(AcceptorMembership, MembershipForwardedByAProposerIsAccepted) {
  Acceptor acceptor(1, initial_state(), kBase);
  EXPECT_TRUE(accepts(acceptor, kStable, {})) << "a member that missed the joint membership must accept the final one";
  EXPECT_FALSE(accepts(acceptor, kJoint, {})) << "the membership must never return to an earlier generation";
  EXPECT_FALSE(accepts(acceptor, {9, list({1, 1}), {}, {}}, {}))
      << "a membership with duplicate members must be rejected";
}

TEST(AcceptorMembership, ReplyReportsTheWalPosition) {
  Acceptor acceptor = acceptor_with(5, {{4, kBase}, {5, Lsn(2000)}}, Lsn(1600), Lsn(1500));
  const wire::MembershipReply reply = acceptor.on_prepare({7, kChanger}).reply;
  EXPECT_EQ(reply.safekeeper_id, 1u);
  EXPECT_EQ(reply.promised_generation, 7u);
  EXPECT_EQ(reply.term, 5u);
  EXPECT_EQ(reply.log_term, 4u);
  EXPECT_EQ(reply.flush_lsn, Lsn(1600));
  EXPECT_EQ(reply.commit_lsn, Lsn(1500));
  EXPECT_EQ(reply.history, (TermHistory{{4, kBase}}));
}

TEST(AcceptorMembership, AVoteDoesNotOutliveItsGeneration) {
  // After a membership change, the acceptor must not grant term 3 again, even to the same proposer. That term may
  // already have a winner in the old membership generation, and the new quorum could elect a second one.
  Acceptor acceptor(1, initial_state(), kBase);
  apply(acceptor, {acceptor.on_vote_request({.generation = 1, .term = 3, .proposer = kA})->persist, {}});
  ASSERT_TRUE(accepts(acceptor, kJoint));
  const auto again = acceptor.on_vote_request({.generation = 4, .term = 3, .proposer = kA});
  ASSERT_TRUE(again.has_value());
  EXPECT_FALSE(again->reply.granted);
  EXPECT_TRUE(acceptor.on_vote_request({.generation = 4, .term = 4, .proposer = kA})->reply.granted);
}

TEST(AcceptorRule8, NewMemberNeitherVotesNorCountsUntilFilled) {
  Acceptor newcomer(4, initial_state(), kBase);
  ASSERT_TRUE(accepts(newcomer, kJoint));
  EXPECT_TRUE(newcomer.state().filling);
  const auto vote = newcomer.on_vote_request({.generation = 4, .term = 9, .proposer = kA});
  ASSERT_FALSE(vote.has_value());
  EXPECT_EQ(newcomer.state().term, 0u);
  // The new member receives WAL like any other, and reports that it is still filling.
  wire::Elected term = elected(5, {{5, kBase}});
  term.generation = 4;
  const auto decision = newcomer.on_elected(term);
  ASSERT_TRUE(decision.has_value());
  newcomer.install(decision->persist, decision->truncate_to);
  newcomer.on_written(Lsn(1400));
  newcomer.on_flushed(Lsn(1400));
  EXPECT_TRUE(newcomer.make_append_reply().filling);

  const wire::FillRequest wanted{.generation = 4, .term = 6, .log_term = 5, .flush_lsn = Lsn(1500)};
  EXPECT_FALSE(newcomer.on_fill(wanted).persist.has_value())
      << "the new member must not finish copying while 100 bytes of WAL are missing";
  newcomer.on_written(Lsn(1500));
  newcomer.on_flushed(Lsn(1500));
  EXPECT_FALSE(newcomer.on_fill({.generation = 3, .term = 6, .log_term = 5, .flush_lsn = Lsn(1500)}).persist)
      << "a request from another generation must be ignored";
  apply(newcomer, newcomer.on_fill(wanted));
  EXPECT_FALSE(newcomer.make_append_reply().filling);
  EXPECT_EQ(newcomer.state().term, 6u) << "the new member must adopt the highest term that the old members promised";
  EXPECT_FALSE(newcomer.on_vote_request({.generation = 4, .term = 6, .proposer = kA})->reply.granted);
  EXPECT_TRUE(newcomer.on_vote_request({.generation = 4, .term = 7, .proposer = kA})->reply.granted);
}

TEST(AcceptorRule8, MemberThatMissedAGenerationIsFilledAgain) {
  Acceptor newcomer(4, initial_state(), Lsn(1500));
  ASSERT_TRUE(accepts(newcomer, kJoint));
  apply(newcomer, newcomer.on_fill({.generation = 4, .term = 1, .log_term = 0, .flush_lsn = kBase}));
  ASSERT_FALSE(newcomer.state().filling);
  // Assume that the change that added member 4 was undone without its knowledge, and that members 1, 2 and 3 then
  // committed more WAL. When a later change adds member 4 again, it must fetch WAL again before it counts.
  ASSERT_TRUE(accepts(newcomer, {8, list({1, 2, 3}), list({1, 2, 4}), {}}));
  EXPECT_TRUE(newcomer.state().filling);
}

// Term 6 was adopted but ended before any member had WAL of it. Seed 1889 of the simulation stalled in this state.
TEST(AcceptorRule8, NewMemberTakesTheExistingLogWhateverTermItAdopted) {
  Acceptor newcomer(4, initial_state(), kBase);
  ASSERT_TRUE(accepts(newcomer, kJoint));
  wire::Elected dead = elected(6, {{5, kBase}, {6, Lsn(1500)}});
  dead.generation = 4;
  const auto adopted = newcomer.on_elected(dead);
  ASSERT_TRUE(adopted.has_value());
  newcomer.install(adopted->persist, adopted->truncate_to);

  const auto pulled = newcomer.on_catch_up(4, 5, {{5, kBase}});
  ASSERT_TRUE(pulled.has_value()) << pulled.error().message;
  newcomer.install(pulled->persist, pulled->truncate_to);
  EXPECT_EQ(newcomer.state().term, 6u) << "the promised term must not decrease";
  wire::Append wal = append(5, kBase);
  wal.generation = 4;
  EXPECT_TRUE(newcomer.on_append(wal, kBase).has_value());
  newcomer.on_written(Lsn(1700));
  newcomer.on_flushed(Lsn(1700));
  EXPECT_EQ(newcomer.log_term(), 5u);
  EXPECT_EQ(newcomer.on_catch_up(4, 4, {{4, kBase}}).error().code, ErrorCode::kInvalid)
      << "the log term must never decrease";
  EXPECT_EQ(newcomer.on_catch_up(3, 5, {{5, kBase}}).error().code, ErrorCode::kUnavailable);
  dead.term = 5;
  EXPECT_EQ(newcomer.on_elected(dead).error().code, ErrorCode::kFenced) << "a proposer of an earlier term is fenced";

  // After the new member has left the filling state, it refuses WAL of terms below its promised term, like any other
  // acceptor.
  apply(newcomer, newcomer.on_fill({.generation = 4, .term = 5, .log_term = 5, .flush_lsn = Lsn(1600)}));
  ASSERT_FALSE(newcomer.state().filling);
  EXPECT_EQ(newcomer.state().term, 6u);
  EXPECT_EQ(newcomer.on_append(wal, Lsn(1700)).error().code, ErrorCode::kFenced);
  EXPECT_EQ(newcomer.on_catch_up(4, 5, {{5, kBase}}).error().code, ErrorCode::kFenced);
}

// WAL must not count as committed from the report of a member that has promised a later term. Example: members 2 and 3
// elected a proposer for term 6 without member 1's WAL of term 5, and only member 2 adopted term 6. Then member 4
// replaced 3, taking over 3's promise of term 6 and all of 1's WAL. A majority of {1, 2, 4} now holds that WAL, but the
// next election may still choose member 2's log, which lacks it.
TEST(AcceptorRule7, APromiseEndsTheCountingOfEarlierTerms) {
  const auto member = [](uint64_t id, uint64_t term) {
    AcceptorState state = initial_state();
    state.membership = kStable;
    state.term = term;
    state.history = {{5, kBase}};
    return Acceptor(id, state, Lsn(1700));
  };
  const auto report_from = [](uint64_t id, uint64_t term) {
    MemberProgress progress = peer_report(id, 5, Lsn(1700), kBase, kStable.generation);
    progress.term = term;
    return progress;
  };
  Acceptor newcomer = member(4, 6);
  EXPECT_FALSE(apply_reports(newcomer, {report_from(1, 5)}));
  Acceptor first = member(1, 5);
  EXPECT_FALSE(apply_reports(first, {report_from(4, 6)}));
  EXPECT_TRUE(apply_reports(first, {report_from(4, 5)}))
      << "the reports must count if no member has promised a later term";
}

// WAL of an old term is not committed just because a later proposer has copied it to a majority. Example: member 2
// voted in term 3, whose winner continues member 1's short log of term 2. Then members 1 and 3 elect a proposer for
// term 4, which copies member 3's longer log of term 2 to member 1. Member 2 may still adopt term 3, and an election by
// members 1 and 2 would then choose the log of term 3 and discard the copied WAL.
TEST(AcceptorRule7, WalOfAnOlderTermThatALaterWinnerSendsIsNotCounted) {
  Acceptor one = acceptor_with(3, {{2, kBase}}, Lsn(1400));
  AcceptorState four = one.state();
  four.term = 4;
  four.history = {{2, kBase}, {4, Lsn(1900)}};
  one.install(four);
  one.on_written(Lsn(1600));
  one.on_flushed(Lsn(1600));
  MemberProgress three = peer_report(3, 2, Lsn(1900));
  three.term = 4;
  EXPECT_EQ(one.log_term(), 2u);
  EXPECT_FALSE(apply_reports(one, {three}));
  one.on_written(Lsn(1900));
  one.on_flushed(Lsn(1900));
  three.log_term = 4;
  EXPECT_TRUE(apply_reports(one, {three})) << "the WAL must be committed once a majority reaches the start of term 4";
  EXPECT_EQ(one.commit_lsn(), Lsn(1900));
}

class AcceptorHistoryTrimming : public testing::Test {
 protected:
  const TermHistory history_{{2, kBase}, {3, Lsn(1200)}, {5, Lsn(1400)}, {6, Lsn(1600)}};
  const Acceptor acceptor_ = acceptor_with(6, history_, Lsn(1700), Lsn(1700));
  static MemberProgress peer(uint64_t id, Lsn flush = Lsn(1600)) {
    return {.safekeeper_id = id,
            .generation = 1,
            .filling = false,
            .term = 6,
            .log_term = 6,
            .flush_lsn = flush,
            .commit_lsn = kBase};
  }
  size_t entries_left(const std::vector<MemberProgress>& peers, Lsn remote_consistent) const {
    const auto shorter = acceptor_.trim_history(peers, remote_consistent);
    if (!shorter) return history_.size();
    EXPECT_TRUE(std::equal(shorter->history.rbegin(), shorter->history.rend(), history_.rbegin()));
    AcceptorState same = *shorter;
    same.history = history_;
    EXPECT_EQ(same, acceptor_.state());
    return shorter->history.size();
  }
};

TEST_F(AcceptorHistoryTrimming, TrimsEntriesThatAllMembersAndThePageserverHavePassed) {
  EXPECT_EQ(entries_left({peer(2), peer(3)}, Lsn(1650)), 1u);
  EXPECT_EQ(entries_left({peer(2), peer(3)}, Lsn(1600)), 2u)
      << "the previous entry must stay until the pageserver has WAL of term 6";
  EXPECT_EQ(entries_left({peer(2), peer(3)}, Lsn(1300)), 3u);
  EXPECT_EQ(entries_left({peer(2), peer(3)}, Lsn()), 4u)
      << "no entry may be trimmed before the pageserver reports its position";
}

TEST_F(AcceptorHistoryTrimming, TrimsNothingThatAMemberMayNeed) {
  EXPECT_EQ(entries_left({peer(2)}, Lsn(1700)), 4u) << "no entry may be trimmed before member 3 reports its position";
  const auto with_third = [&](auto change) {
    MemberProgress third = peer(3);
    change(third);
    return entries_left({peer(2), third}, Lsn(1700));
  };
  EXPECT_EQ(with_third([](MemberProgress&) {}), 1u);
  EXPECT_EQ(with_third([](MemberProgress& p) { p.log_term = 5; }), 4u)
      << "no entry may be trimmed while member 3 has no WAL of the current term";
  EXPECT_EQ(with_third([](MemberProgress& p) { p.term = 7; }), 4u)
      << "no entry may be trimmed, because member 3 promised a later term that may start before term 6";
  EXPECT_EQ(with_third([](MemberProgress& p) { p.generation = 2; }), 4u);
  EXPECT_EQ(with_third([](MemberProgress& p) { p.filling = true; }), 4u);
  EXPECT_FALSE(
      acceptor_with(7, history_, Lsn(1700)).trim_history(std::vector{peer(2), peer(3)}, Lsn(1700)).has_value());
  EXPECT_FALSE(
      acceptor_with(6, history_, Lsn(1500)).trim_history(std::vector{peer(2), peer(3)}, Lsn(1500)).has_value());
}

TEST_F(AcceptorHistoryTrimming, HistoryWithoutOverlapIsRefused) {
  const Acceptor lagging = acceptor_with(3, {{2, kBase}, {3, Lsn(1200)}}, Lsn(1300));
  const auto refused = lagging.on_elected(elected(7, {{5, Lsn(1400)}, {7, Lsn(1700)}}));
  ASSERT_FALSE(refused.has_value());
  EXPECT_EQ(refused.error().code, ErrorCode::kCorrupt) << refused.error().message;
  const auto proven = lagging.on_elected(elected(7, {{3, Lsn(1200)}, {5, Lsn(1250)}, {7, Lsn(1700)}}));
  ASSERT_TRUE(proven.has_value()) << proven.error().message;
  EXPECT_EQ(proven->truncate_to, Lsn(1250));
}

// A filling member (a new one that is still fetching WAL) accepts a proposer even if their term histories have no term
// in common. No quorum relies on its WAL, so it discards the uncommitted part and fetches it again.
TEST_F(AcceptorHistoryTrimming, FillingMemberRefetchesWalIfHistoriesDoNotOverlap) {
  AcceptorState state = initial_state();
  state.filling = true;
  state.term = 3;
  state.history = {{2, kBase}, {3, Lsn(1200)}};
  state.commit_lsn = Lsn(1100);
  const auto decision = Acceptor(1, state, Lsn(1300)).on_elected(elected(7, {{5, Lsn(1400)}, {7, Lsn(1700)}}));
  ASSERT_TRUE(decision.has_value()) << decision.error().message;
  EXPECT_EQ(decision->truncate_to, Lsn(1100));
  // After the truncation, the member's WAL ends before the first term of its new history. Such WAL is part of every
  // log, so a later proposer with an even more trimmed history causes no further truncation.
  Acceptor filling(1, state, Lsn(1300));
  filling.install(decision->persist, decision->truncate_to);
  filling.on_written(Lsn(1350));
  filling.on_flushed(Lsn(1350));
  EXPECT_EQ(filling.log_term(), 0u);
  EXPECT_EQ(filling.on_elected(elected(9, {{8, Lsn(1800)}, {9, Lsn(1900)}}))->truncate_to, Lsn(1350));
}

TEST(AcceptorMembership, NonMemberRefusesMessages) {
  Acceptor left(3, initial_state(), kBase);
  ASSERT_TRUE(accepts(left, kStable));
  EXPECT_EQ(left.on_vote_request({.generation = 5, .term = 9, .proposer = kA}).error().code, ErrorCode::kInvalid);
  wire::Elected term = elected(5, {{5, kBase}});
  term.generation = 5;
  EXPECT_EQ(left.on_elected(term).error().code, ErrorCode::kInvalid);
  EXPECT_FALSE(left.on_fill({.generation = 5, .term = 9, .log_term = 0, .flush_lsn = kBase}).persist.has_value());
}

TEST(AcceptorCommit, InstallDoesNotLowerCommitLsn) {
  Acceptor acceptor = acceptor_with(5, {{5, kBase}}, Lsn(1600));
  AcceptorState persisted = acceptor.state();
  ASSERT_TRUE(acceptor.on_commit(5, Lsn(1500)));
  acceptor.install(persisted);
  EXPECT_EQ(acceptor.commit_lsn(), Lsn(1500));
}

}  // namespace
}  // namespace helium::safekeeper
