// Tests MembershipChange against production acceptors in one thread. There are directed cases, and seeded schedules
// with lost, delayed and duplicated messages and with changers that die or compete. A checker with a global view
// verifies the result.

#include "common/walclient/membership_change.h"

#include <gtest/gtest.h>

#include <deque>
#include <memory>
#include <random>

#include "safekeeper/consensus/acceptor.h"
#include "common/wire/quorum.h"

namespace helium::safekeeper {
namespace {

using walclient::MembershipChange;
using State = MembershipChange::State;

const Lsn kChangeBase(1000);

wire::Member member(uint64_t id) {
  return {id, "host", static_cast<uint16_t>(5000 + id), static_cast<uint16_t>(7000 + id)};
}
std::vector<wire::Member> member_list(const std::vector<uint64_t>& ids) {
  std::vector<wire::Member> members;
  for (const uint64_t id : ids) members.push_back(member(id));
  return members;
}

// Holds the acceptors by id. A missing acceptor has lost its disk or never had the timeline.
class World {
 public:
  World() {
    for (const uint64_t id : {1, 2, 3}) {
      AcceptorState state;
      state.membership = {1, member_list({1, 2, 3}), {}, {}};
      state.start_lsn = state.commit_lsn = kChangeBase;
      acceptors_.emplace(id, Acceptor(id, state, kChangeBase));
    }
  }

  Acceptor& at(uint64_t id) { return acceptors_.at(id); }
  bool has(uint64_t id) const { return acceptors_.contains(id); }
  void lose_disk(uint64_t id) { acceptors_.erase(id); }
  std::set<uint64_t> down;

  // Gives the acceptor a log of `term` up to `lsn`, as that term's proposer would.
  void write(uint64_t id, uint64_t term, Lsn lsn) {
    Acceptor& acceptor = at(id);
    AcceptorState state = acceptor.state();
    state.term = std::max(state.term, term);
    state.history = {{term, kChangeBase}};
    acceptor.install(state);
    acceptor.on_written(lsn);
    acceptor.on_flushed(lsn);
  }

  // Delivers one request. Returns nullopt if there is no membership reply.
  std::optional<wire::MembershipReply> deliver(const MembershipChange::Request& request, bool& missing, bool& deleted) {
    const uint64_t id = request.to.id;
    missing = deleted = false;
    if (down.contains(id)) return std::nullopt;
    if (const auto* create = std::get_if<MembershipChange::Create>(&request.message); create && !has(id)) {
      if (tombstones.contains(id)) return std::nullopt;
      AcceptorState state;
      state.membership = create->request.membership;
      state.promised_generation = state.membership.generation;
      state.changer = create->request.changer;
      state.filling = true;
      state.start_lsn = state.commit_lsn = kChangeBase;
      acceptors_.emplace(id, Acceptor(id, state, kChangeBase));
      record_memberships();
      return at(id).membership_reply();
    }
    if (!has(id)) {
      missing = true;
      return std::nullopt;
    }
    Acceptor& acceptor = at(id);
    Acceptor::MembershipDecision decision{std::nullopt, acceptor.membership_reply()};
    if (const auto* prepare = std::get_if<wire::PrepareRequest>(&request.message))
      decision = acceptor.on_prepare(*prepare);
    if (const auto* accept = std::get_if<wire::AcceptRequest>(&request.message)) decision = acceptor.on_accept(*accept);
    if (const auto* create = std::get_if<MembershipChange::Create>(&request.message)) {
      decision = acceptor.on_accept(create->request);
    }
    if (const auto* fill = std::get_if<wire::FillRequest>(&request.message)) decision = acceptor.on_fill(*fill);
    if (const auto* membership_request = std::get_if<MembershipChange::CatchUp>(&request.message)) {
      const auto adopted = acceptor.on_catch_up(membership_request->generation, membership_request->log_term,
                                                membership_request->history);
      if (adopted) {
        acceptor.install(adopted->persist, adopted->truncate_to);
        acceptor.on_written(std::max(membership_request->upto_lsn, acceptor.flush_lsn()));
        acceptor.on_flushed(acceptor.written_lsn());
      }
      decision.reply = acceptor.membership_reply();
    }
    if (const auto* membership_request = std::get_if<MembershipChange::Delete>(&request.message)) {
      if (acceptor.state().membership.generation > membership_request->generation) return std::nullopt;
      acceptors_.erase(id);
      tombstones.insert(id);
      deleted = true;
      return std::nullopt;
    }
    if (decision.persist) acceptor.install(*decision.persist);
    record_memberships();
    return decision.reply;
  }

  // Runs one round in which no message is lost.
  void round(MembershipChange& change) {
    for (const auto& request : change.requests()) {
      bool missing = false, deleted = false;
      const auto reply = deliver(request, missing, deleted);
      if (reply) change.on_reply(request.to.id, *reply);
      if (missing) change.on_missing(request.to.id);
      if (deleted) change.on_deleted(request.to.id);
    }
    change.advance();
  }
  State run(MembershipChange& change, int rounds = 40) {
    for (int i = 0; i < rounds && !change.is_finished(); ++i) round(change);
    return change.state();
  }
  State run_until(MembershipChange& change, State state) {
    for (int i = 0; i < 40 && !change.is_finished() && change.state() != state; ++i) round(change);
    return change.state();
  }

  // Checks the sequence of memberships that ever took effect: each must have a member list (`members` or `new_members`)
  // in common with the one before it, so that their quorums overlap.
  void check_chain() const {
    const wire::Membership* before = nullptr;
    for (const auto& [generation, now] : in_force_) {
      if (before != nullptr) {
        const bool same = ids(now.members) == ids(before->members) && ids(now.new_members) == ids(before->new_members);
        const bool next = before->is_joint() ? !now.is_joint() && (ids(now.members) == ids(before->members) ||
                                                                   ids(now.members) == ids(before->new_members))
                                             : now.is_joint() && ids(now.members) == ids(before->members);
        EXPECT_TRUE(same || next) << wire::to_string(*before) << ", then " << wire::to_string(now);
      }
      before = &now;
    }
    for (const auto& [generation, contents] : accepted_) {
      EXPECT_EQ(contents.size(), 1u) << "generation " << generation << " had two different memberships";
    }
  }
  const wire::Membership& newest() const { return in_force_.rbegin()->second; }
  std::set<uint64_t> tombstones;

 private:
  static std::set<uint64_t> ids(const std::vector<wire::Member>& members) {
    std::set<uint64_t> set;
    for (const wire::Member& each : members) set.insert(each.id);
    return set;
  }
  void record_memberships() {
    std::map<uint32_t, std::set<uint64_t>> members_by_generation;
    for (const auto& [id, acceptor] : acceptors_) {
      const wire::Membership& membership = acceptor.state().membership;
      members_by_generation[membership.generation].insert(id);
      accepted_[membership.generation].insert(wire::to_string(membership));
      if (is_quorum(membership, members_by_generation[membership.generation]))
        in_force_[membership.generation] = membership;
    }
  }

  std::map<uint64_t, Acceptor> acceptors_;
  std::map<uint32_t, wire::Membership> in_force_;
  std::map<uint32_t, std::set<std::string>> accepted_;
};

MembershipChange::Config replace(uint8_t changer, uint64_t remove, uint64_t add) {
  return {.id = ChangerId{{changer}},
          .remove = remove,
          .add = member(add),
          .abort = false,
          .known = member_list({1, 2, 3})};
}

MembershipChange::Config abort_config(uint8_t changer) {
  return {.id = ChangerId{{changer}}, .add = {}, .abort = true, .known = member_list({1, 2, 3})};
}

TEST(MembershipChange, LateDeleteSparesAMemberThatRejoined) {
  World world;
  MembershipChange out(replace(1, 3, 4)), back(replace(2, 1, 3));
  ASSERT_EQ(world.run_until(out, State::kCleaning), State::kCleaning);
  ASSERT_EQ(world.run_until(back, State::kFilling), State::kFilling);
  EXPECT_EQ(world.run(out), State::kDone);
  EXPECT_EQ(world.run(back), State::kDone) << back.error() << back.describe_status();
  EXPECT_TRUE(world.has(3));
  world.check_chain();
}

TEST(MembershipChange, ReplacesALivingMember) {
  World world;
  for (const uint64_t id : {1, 2, 3}) world.write(id, 5, Lsn(2000 + 8 * id));
  MembershipChange change(replace(1, 3, 4));
  EXPECT_EQ(world.run_until(change, State::kFilling), State::kFilling);
  EXPECT_TRUE(world.newest().is_joint());
  EXPECT_TRUE(world.at(4).state().filling);
  EXPECT_EQ(world.run(change), State::kDone) << change.error() << change.describe_status();
  EXPECT_EQ(wire::to_string(world.newest()), "generation 3: 1,2,4 (before: 1,2,3)");
  EXPECT_FALSE(world.at(4).state().filling);
  EXPECT_GE(world.at(4).flush_lsn(), Lsn(2016))
      << "the new member must have the WAL that a majority of the old members had";
  EXPECT_GE(world.at(4).state().term, 5u);
  EXPECT_FALSE(world.has(3)) << "the removed member must delete its timeline";
  world.check_chain();
}

TEST(MembershipChange, ReplacesADeadMemberWhoseDiskIsLost) {
  World world;
  for (const uint64_t id : {1, 2}) world.write(id, 5, Lsn(2000));
  world.lose_disk(3);
  MembershipChange change(replace(1, 3, 4));
  EXPECT_EQ(world.run(change), State::kDone) << change.describe_status();
  EXPECT_EQ(world.newest().generation, 3u);
  world.check_chain();
}

// Member 3 has promised a term to a compute that was not elected, and has received no WAL since. The compute of term 5
// continues with 1 and 2.
TEST(MembershipChange, PromiseHeldByAMinorityIsNotRequiredOfOthers) {
  World world;
  for (const uint64_t id : {1, 2}) world.write(id, 5, Lsn(2000 + 8 * id));
  world.write(3, 5, Lsn(1900));
  AcceptorState promised = world.at(3).state();
  promised.term = 6;
  world.at(3).install(promised);
  MembershipChange change(replace(1, 3, 4));
  EXPECT_EQ(world.run(change), State::kDone) << change.describe_status();
  for (const uint64_t id : {1, 2, 4}) EXPECT_EQ(world.at(id).state().term, 5u) << id;
  EXPECT_GE(world.at(4).flush_lsn(), Lsn(2016));
  world.check_chain();
}

TEST(MembershipChange, WaitsWithoutAMajorityAndContinuesLater) {
  World world;
  world.lose_disk(3);
  world.down = {2};
  MembershipChange change(replace(1, 3, 4));
  EXPECT_EQ(world.run(change), State::kPreparing);
  EXPECT_FALSE(world.has(4)) << "no member is created before the generation is promised";
  world.down = {};
  EXPECT_EQ(world.run(change), State::kDone) << change.describe_status();
}

TEST(MembershipChange, AnotherChangerResumesFromEveryState) {
  for (int died_after = 0; died_after < 12; ++died_after) {
    SCOPED_TRACE(died_after);
    World world;
    for (const uint64_t id : {1, 2, 3}) world.write(id, 5, Lsn(2000));
    MembershipChange first(replace(1, 3, 4));
    for (int i = 0; i < died_after; ++i) world.round(first);
    MembershipChange second(replace(2, 3, 4));
    EXPECT_EQ(world.run(second), State::kDone) << second.error() << second.describe_status();
    EXPECT_FALSE(wire::is_in(world.newest().members, 3));
    EXPECT_FALSE(world.newest().is_joint());
    world.check_chain();
  }
}

// Regression test for a bug that the simulation found. Two membership changes ran at once, each adding a different
// safekeeper. One change got a response from the safekeeper that the other had added, the only one with a joint (old
// plus new) membership. It then proposed its membership without creating the timeline on its own new safekeeper.
TEST(MembershipChange, CreatesItsNewMemberEvenIfAnotherChangesNewMemberResponds) {
  World world;
  MembershipChange competitor(replace(1, 1, 5)), change(replace(2, 3, 4));
  ASSERT_EQ(world.run_until(competitor, State::kCreating), State::kCreating);
  ASSERT_EQ(world.run_until(change, State::kCreating), State::kCreating);
  world.down = {1, 2, 3};
  world.round(competitor);
  ASSERT_TRUE(world.has(5));
  change.on_reply(5, world.at(5).membership_reply());
  for (const auto& request : change.requests()) {
    EXPECT_TRUE(std::holds_alternative<MembershipChange::Create>(request.message)) << request.to.id;
  }
  world.down = {};
  EXPECT_EQ(world.run(change), State::kDone) << change.error() << change.describe_status();
  EXPECT_TRUE(world.has(4));
  world.check_chain();
}

TEST(MembershipChange, RemovedMemberIsDeletedOnlyWhenAllMembersKnow) {
  World world;
  for (const uint64_t id : {1, 2, 3}) world.write(id, 5, Lsn(2000));
  MembershipChange change(replace(1, 3, 4));
  ASSERT_EQ(world.run_until(change, State::kFilling), State::kFilling);
  world.down = {1};
  ASSERT_EQ(world.run_until(change, State::kCleaning), State::kCleaning) << change.describe_status();
  world.round(change);
  EXPECT_TRUE(world.has(3));
  world.down = {};
  EXPECT_EQ(world.run(change), State::kDone);
  EXPECT_FALSE(world.has(3));
  world.check_chain();
}

TEST(MembershipChange, AMemberThatMissedTheLastChangeCountsAfterTheLossOfAnother) {
  for (const uint64_t slow : {0, 1, 4}) {
    World world;
    MembershipChange first(replace(1, 3, 4));
    ASSERT_EQ(world.run_until(first, State::kFilling), State::kFilling);
    ASSERT_EQ(world.run_until(first, State::kAccepting), State::kAccepting);
    world.down = {1};
    ASSERT_EQ(world.run(first), State::kDone);
    world.lose_disk(3);
    world.lose_disk(2);

    MembershipChange::Config config = replace(2, 2, 5);
    config.known = member_list({1, 2, 4});
    MembershipChange second(config);
    world.down = {slow};
    world.run(second, 3);
    world.down.clear();
    EXPECT_EQ(world.run(second), State::kDone) << "slow: " << slow << "; " << second.describe_status();
    world.check_chain();
  }
}

TEST(MembershipChange, AnAbortUpdatesAMemberThatMissedTheLastChange) {
  for (const bool has_higher_promise : {false, true}) {
    World world;
    MembershipChange first(replace(1, 3, 4));
    ASSERT_EQ(world.run_until(first, State::kFilling), State::kFilling);
    ASSERT_EQ(world.run_until(first, State::kAccepting), State::kAccepting);
    if (has_higher_promise) world.at(1).install(*world.at(1).on_prepare({4, ChangerId{{9}}}).persist);
    world.down = {1};
    ASSERT_EQ(world.run(first), State::kDone);
    world.down.clear();

    MembershipChange update({.id = ChangerId{{2}}, .add = {}, .abort = true, .known = member_list({1, 2, 4})});
    EXPECT_EQ(world.run(update), State::kDone);
    EXPECT_EQ(wire::to_string(world.at(1).state().membership), wire::to_string(world.newest()));
    EXPECT_TRUE(world.has(3)) << "an abort deletes nothing";

    world.lose_disk(3);
    world.lose_disk(2);
    MembershipChange second(replace(3, 2, 5));
    EXPECT_EQ(world.run(second), State::kDone) << second.describe_status();
    world.check_chain();
  }
}

// An interrupted membership change made the new member promise a higher generation than that of the current joint (old
// plus new) membership. The next run of the change must propose an even higher generation, or the new member would
// refuse it.
TEST(MembershipChange, NewMemberWithAHigherPromiseIsStillFilled) {
  World world;
  for (const uint64_t id : {1, 2, 3}) world.write(id, 5, Lsn(2000));
  MembershipChange first(replace(1, 3, 4));
  ASSERT_EQ(world.run_until(first, State::kFilling), State::kFilling);
  // The joint membership is accepted again under a new generation, without reaching member 4.
  wire::Membership again = world.at(1).state().membership;
  ++again.generation;
  for (const uint64_t id : {1, 2, 3}) {
    const auto accepted = world.at(id).on_accept({again, ChangerId{{2}}});
    ASSERT_TRUE(accepted.persist.has_value());
    world.at(id).install(*accepted.persist);
  }
  const auto promised = world.at(4).on_prepare({again.generation + 1, ChangerId{{3}}});
  ASSERT_TRUE(promised.persist.has_value());
  world.at(4).install(*promised.persist);
  MembershipChange third(replace(4, 3, 4));
  EXPECT_EQ(world.run(third), State::kDone) << third.error() << third.describe_status();
  world.check_chain();
}

// Two membership changes run at once. Member 2 promises a higher generation to the second change just before the first
// change sends it the final membership. Member 2 must still end up with that membership.
TEST(MembershipChange, MemberWithAHigherPromiseStillGetsTheFinalMembership) {
  World world;
  MembershipChange change(replace(1, 3, 4));
  ASSERT_EQ(world.run_until(change, State::kFilling), State::kFilling);
  ASSERT_EQ(world.run_until(change, State::kAccepting), State::kAccepting);
  world.at(2).install(*world.at(2).on_prepare({world.at(2).state().promised_generation + 1, ChangerId{{2}}}).persist);
  EXPECT_EQ(world.run(change), State::kDone) << change.error() << change.describe_status();
  EXPECT_EQ(wire::to_string(world.at(2).state().membership), wire::to_string(world.newest()));
  EXPECT_FALSE(world.has(3));
  world.check_chain();
}

// Only member 3 accepts its own removal, which is then undone. It promises a higher generation meanwhile, so it accepts
// neither WAL nor the newest membership.
void block_member_3(World& world) {
  MembershipChange removal(replace(1, 3, 4));
  ASSERT_EQ(world.run_until(removal, State::kFilling), State::kFilling);
  ASSERT_EQ(world.run_until(removal, State::kAccepting), State::kAccepting);
  world.down = {1, 2, 4};
  world.round(removal);
  world.down = {3};
  MembershipChange undo(abort_config(2));
  ASSERT_EQ(world.run(undo), State::kDone);
  world.down = {};
  world.at(3).install(*world.at(3).on_prepare({world.newest().generation + 1, ChangerId{{1}}}).persist);
  ASSERT_FALSE(wire::is_member(world.at(3).state().membership, 3));
  ASSERT_TRUE(wire::is_member(world.newest(), 3));
}

TEST(MembershipChange, AbortUpdatesAMemberThatMissesItsFirstRound) {
  World world;
  ASSERT_NO_FATAL_FAILURE(block_member_3(world));
  MembershipChange abort(abort_config(3));
  world.down = {3};
  world.round(abort);
  world.down = {};
  EXPECT_EQ(world.run(abort), State::kDone);
  EXPECT_EQ(wire::to_string(world.at(3).state().membership), wire::to_string(world.newest()));
  world.check_chain();
}

TEST(MembershipChange, AbortUpdatesAMemberWhileAnotherIsDown) {
  World world;
  ASSERT_NO_FATAL_FAILURE(block_member_3(world));
  world.down = {2};
  MembershipChange abort(abort_config(3));
  EXPECT_EQ(world.run(abort), State::kDone) << abort.describe_status();
  EXPECT_EQ(wire::to_string(world.at(3).state().membership), wire::to_string(world.newest()));
  world.check_chain();
}

TEST(MembershipChange, DiesInTheMiddleOfARound) {
  for (int messages = 0; messages < 60; ++messages) {
    SCOPED_TRACE(messages);
    World world;
    for (const uint64_t id : {1, 2, 3}) world.write(id, 5, Lsn(2000));
    MembershipChange first(replace(1, 3, 4));
    int left = messages;
    while (left > 0 && !first.is_finished()) {
      for (const auto& request : first.requests()) {
        if (left-- <= 0) break;
        bool missing = false, deleted = false;
        const auto reply = world.deliver(request, missing, deleted);
        if (reply) first.on_reply(request.to.id, *reply);
        if (missing) first.on_missing(request.to.id);
        if (deleted) first.on_deleted(request.to.id);
      }
      if (left > 0) first.advance();
    }
    MembershipChange second(replace(2, 3, 4));
    EXPECT_EQ(world.run(second), State::kDone) << second.error() << second.describe_status();
    world.check_chain();
  }
}

TEST(MembershipChange, AbortRestoresTheOldMembers) {
  for (int died_after = 0; died_after < 7; ++died_after) {
    SCOPED_TRACE(died_after);
    World world;
    world.down = {4};  // Member 4 comes up only to be created, and is then lost.
    MembershipChange first(replace(1, 3, 4));
    for (int i = 0; i < died_after; ++i) {
      if (i > 3) world.down = {};
      world.round(first);
    }
    world.down = {4};
    auto config = replace(2, 0, 0);
    config.add = {};
    config.abort = true;
    MembershipChange back(config);
    EXPECT_EQ(world.run(back), State::kDone) << back.error() << back.describe_status();
    if (died_after > 4) {
      EXPECT_TRUE(wire::is_in(world.newest().members, 3)) << wire::to_string(world.newest());
    }
    world.check_chain();
  }
}

TEST(MembershipChange, NewMemberThatLostItsStateIsNotRecreated) {
  World world;
  for (const uint64_t id : {1, 2, 3}) world.write(id, 5, Lsn(2000));
  MembershipChange first(replace(1, 3, 4));
  ASSERT_EQ(world.run_until(first, State::kFilling), State::kFilling);
  world.lose_disk(4);
  MembershipChange second(replace(2, 3, 4));
  EXPECT_EQ(world.run(second), State::kFailed);
  EXPECT_NE(second.error().find("lost its data while it was joining"), std::string::npos) << second.error();
  EXPECT_FALSE(world.has(4));
  auto config = replace(3, 0, 0);
  config.add = {};
  config.abort = true;
  MembershipChange back(config);
  EXPECT_EQ(world.run(back), State::kDone);
  MembershipChange other(replace(4, 3, 5));
  EXPECT_EQ(world.run(other), State::kDone) << other.error() << other.describe_status();
  world.check_chain();
}

TEST(MembershipChange, AMemberThatLostItsDiskCountsForNothing) {
  World world;
  for (const uint64_t id : {1, 2, 3}) world.write(id, 5, Lsn(2000));
  world.lose_disk(2);
  world.down = {3};
  MembershipChange change(replace(1, 3, 4));
  EXPECT_EQ(world.run(change), State::kPreparing)
      << "the change must wait, because member 2 lost its state and member 1 alone is not a majority";
  EXPECT_FALSE(world.has(2));
  world.down = {};
  MembershipChange instead(replace(2, 2, 4));
  EXPECT_EQ(world.run(instead), State::kDone) << instead.describe_status();
  world.check_chain();
}

TEST(MembershipChange, InvalidRequestIsExplained) {
  World world;
  MembershipChange unknown(replace(1, 7, 4));
  EXPECT_EQ(world.run(unknown), State::kFailed);
  EXPECT_NE(unknown.error().find("is not a member"), std::string::npos);
  MembershipChange twice(replace(1, 3, 2));
  EXPECT_EQ(world.run(twice), State::kFailed);
  EXPECT_NE(twice.error().find("is already a member"), std::string::npos);
  MembershipChange first(replace(1, 3, 4));
  ASSERT_EQ(world.run_until(first, State::kFilling), State::kFilling);
  MembershipChange other(replace(2, 1, 5));
  EXPECT_EQ(world.run(other), State::kFailed);
  EXPECT_NE(other.error().find("replacement is in progress"), std::string::npos);
}

TEST(MembershipChange, StableMembershipOnAMinorityIsBroughtIntoForceFirst) {
  // A membership change is interrupted when only member 4 has accepted its final membership. Later changes must neither
  // overlook that membership nor put a conflicting one into effect.
  World world;
  for (const uint64_t id : {1, 2, 3}) world.write(id, 5, Lsn(2000));
  MembershipChange first(replace(1, 3, 4));
  ASSERT_EQ(world.run_until(first, State::kFilling), State::kFilling);
  for (int i = 0; i < 20 && first.state() != State::kAccepting; ++i) world.round(first);
  ASSERT_EQ(first.state(), State::kAccepting);
  for (const auto& request : first.requests()) {
    bool missing = false, deleted = false;
    if (request.to.id == 4) (void)world.deliver(request, missing, deleted);
  }
  EXPECT_FALSE(world.at(4).state().membership.is_joint());
  EXPECT_TRUE(world.newest().is_joint());

  world.down = {4};
  auto config = replace(2, 0, 0);
  config.add = {};
  config.abort = true;
  // This run cannot reach member 4, and aborts the change that member 4 has seen completed. Only one of the two
  // outcomes, completed or aborted, may take effect.
  MembershipChange back(config);
  EXPECT_EQ(world.run(back), State::kDone);
  world.down = {};
  MembershipChange third(replace(3, 1, 5));
  EXPECT_EQ(world.run(third), State::kDone) << third.error() << third.describe_status();
  world.check_chain();
}

TEST(MembershipChange, TwoOutcomesOfOneJointMembershipCannotBothComeIntoForce) {
  // One run of a membership change tried to complete it, and another run, with a higher generation, tried to abort it.
  // Each stored its resulting membership at one acceptor and died. A later run that finds one of these memberships must
  // also query the safekeepers in its `previous` list, which may hold the other one.
  World world;
  for (const uint64_t id : {1, 2, 3}) world.write(id, 5, Lsn(2000));
  MembershipChange first(replace(1, 3, 4));
  ASSERT_EQ(world.run_until(first, State::kFilling), State::kFilling);
  const auto plant = [&](uint64_t id, const wire::Membership& membership) {
    world.at(id).install(*world.at(id).on_accept({membership, {}}).persist);
  };
  plant(4, {5, member_list({1, 2, 4}), {}, member_list({1, 2, 3})});
  plant(3, {6, member_list({1, 2, 3}), {}, member_list({1, 2, 4})});
  // Generation 6 needed the promises of 1 and 2. A third run has raised them, so neither membership can be forwarded.
  for (const uint64_t id : {1, 2}) world.at(id).install(*world.at(id).on_prepare({7, ChangerId{{9}}}).persist);

  world.down = {2, 3};
  MembershipChange forward(replace(2, 3, 4));
  EXPECT_EQ(world.run(forward), State::kPreparing)
      << "the change must wait, because members 1 and 4 are a majority of the new members but not of the old";
  auto config = replace(3, 0, 0);
  config.add = {};
  config.abort = true;
  world.down = {1, 4};
  MembershipChange back(config);
  EXPECT_EQ(world.run(back), State::kPreparing);
  world.down = {};
  EXPECT_TRUE(world.newest().is_joint());
  config.id = ChangerId{{4}};
  MembershipChange last(config);
  EXPECT_EQ(world.run(last), State::kDone) << last.error() << last.describe_status();
  world.check_chain();
}

// Goal: each membership that takes effect has a member list in common with the one before it, whatever messages are
// lost, delayed or duplicated, and however many membership changes run and die. When the faults stop, a change
// completes.
// Method: up to three conflicting changes run at once. Each message arrives now, later, twice or never.
TEST(MembershipChange, CompetingChangersFormOneChain) {
  for (uint32_t seed = 1; seed <= 400; ++seed) {
    SCOPED_TRACE(testing::Message() << "seed " << seed);
    std::mt19937 random(seed);
    const auto below = [&](uint32_t n) { return random() % n; };
    World world;
    for (const uint64_t id : {1, 2, 3}) world.write(id, 5, Lsn(2000 + 8 * below(4)));
    struct Running {
      uint8_t id = 0;
      std::unique_ptr<MembershipChange> change;
    };
    struct Late {
      uint8_t changer = 0;
      MembershipChange::Request request;
    };
    uint8_t next_id = 1;
    const auto start = [&] {
      auto config = replace(next_id, 1 + below(3), 4 + below(2));
      config.known = member_list({1, 2, 3, 4, 5});
      config.abort = below(4) == 0;
      return Running{next_id++, std::make_unique<MembershipChange>(config)};
    };
    std::vector<Running> running;
    for (int i = 0; i < 3; ++i) running.push_back(start());
    std::deque<Late> late;
    const auto deliver = [&](const Late& one) {
      bool missing = false, deleted = false;
      const auto reply = world.deliver(one.request, missing, deleted);
      if (below(5) == 0) return;  // The response is lost.
      for (Running& each : running) {
        if (each.id != one.changer) continue;
        if (reply) each.change->on_reply(one.request.to.id, *reply);
        if (missing) each.change->on_missing(one.request.to.id);
        if (deleted) each.change->on_deleted(one.request.to.id);
      }
    };
    for (int step = 0; step < 300; ++step) {
      if (below(40) == 0) world.down = below(2) == 0 ? std::set<uint64_t>{} : std::set<uint64_t>{1 + below(5)};
      Running& one = running[below(static_cast<uint32_t>(running.size()))];
      if (one.change->is_finished() || below(60) == 0) one = start();
      for (const auto& request : one.change->requests()) {
        const uint32_t fate = below(10);
        if (fate == 0) continue;
        if (fate <= 3) late.push_back({one.id, request});
        if (fate >= 3) deliver({one.id, request});
      }
      while (late.size() > 8 || (!late.empty() && below(3) == 0)) {
        const size_t at = below(static_cast<uint32_t>(late.size()));
        const Late chosen = late[at];
        late.erase(late.begin() + static_cast<ptrdiff_t>(at));
        deliver(chosen);
      }
      if (below(3) != 0) one.change->advance();
    }
    world.down = {};
    auto config = replace(next_id++, 0, 0);
    config.add = {};
    config.abort = true;
    config.known = member_list({1, 2, 3, 4, 5});
    MembershipChange back(config);
    EXPECT_EQ(world.run(back), State::kDone) << back.error() << back.describe_status();
    // The members no longer need anyone else, and can replace one of them. One that is still filling counts as lost.
    const wire::Membership last = world.newest();
    uint64_t lost = last.members[below(3)].id;
    for (const uint64_t id : {1, 2, 3, 4, 5}) {
      if (!wire::is_member(last, id)) {
        world.lose_disk(id);
        continue;
      }
      EXPECT_EQ(wire::to_string(world.at(id).state().membership), wire::to_string(last));
      if (world.at(id).state().filling) lost = id;
    }
    world.lose_disk(lost);
    MembershipChange repair({.id = ChangerId{{next_id}}, .remove = lost, .add = member(6), .known = last.members});
    EXPECT_EQ(world.run(repair), State::kDone) << repair.error() << repair.describe_status();
    world.check_chain();
    if (testing::Test::HasFailure()) return;
  }
}

}  // namespace
}  // namespace helium::safekeeper
