// Checks the fence: an election by the control plane that writes no WAL, and ends a primary that nobody can stop
// (docs/protocols/wal_commit.md).

#include "safekeeper/sim/world.h"

namespace helium::sim {
namespace {

constexpr int kFenceRounds = 200, kRoundsAfterFence = 12, kReaderRounds = 100;

}  // namespace

// Lets the compute exchange one message with some of the members. The others miss this round.
void World::exchange_with_some(Compute& compute, const std::vector<Node*>& members) {
  for (Node* member : members) {
    if (random.chance(70)) compute.send_next_message(*member);
  }
  while (!network.empty()) network.deliver_one({});
  for (Node* member : members) member->flush();
  while (!network.empty()) network.deliver_one({});
}

// Runs a fence while the old primary keeps writing and members lose power. Returns false if it did not finish.
bool World::run_fence(Compute& old, Compute& fence, const std::vector<Node*>& members) {
  for (int round = 0; round < kFenceRounds && !oracle.violation() && !fence.is_finished(); ++round) {
    ++step_;
    if (random.chance(50)) old.write();
    exchange_with_some(old, members);
    if (random.one_in(10)) {
      Node& victim = *members[random.below(members.size())];
      victim.power_off();
      victim.start();
    }
    if (round % 30 == 29) fence.restart();
    exchange_with_some(fence, members);
    if (planted(Bug::kFenceEndsWithVotes) ? fence.is_elected() : fence.is_running()) return true;
  }
  return false;
}

// After the fence, the old primary must commit nothing more, even if it is launched again under its start number. Every
// commit that it has acknowledged must reach the readers, although no proposer is left to tell the members of it.
void World::check_fence() {
  Compute& old = newest_compute();
  if (oracle.violation() || !old.is_running() || old.proposer().newest()->is_joint()) return;
  const wire::Membership membership = *old.proposer().newest();
  std::vector<Node*> members;
  for (const wire::Member& member : membership.members) {
    Node& node = *nodes_.at(member.id);
    node.start();
    if (!node.timeline() || !node.is_healthy() || node.last_reported().membership != membership) return;
    members.push_back(&node);
  }
  new_compute();
  Compute& fence = newest_compute();
  if (planted(Bug::kFenceUnderOldStartNumber)) {
    same_start_as_previous_ = fence.address();
    fence.relaunch();
  }
  trace("compute {} is a fence", fence.address());
  if (!run_fence(old, fence, members)) return;
  const Lsn end = fence.proposer().start_lsn();
  ++stats.fences;

  for (int round = 0; round < kRoundsAfterFence && !oracle.violation(); ++round) {
    if (has_tokens_ && round == kRoundsAfterFence / 4) old.relaunch();
    old.write();
    exchange_with_some(old, members);
  }
  if (oracle.committed_end() > end)
    return oracle.report_violation(fmt::format("the old primary committed up to {} after a fence at {}",
                                               to_string(oracle.committed_end()), to_string(end)));
  for (int round = 0; round < kReaderRounds && !oracle.violation(); ++round) {
    ++step_;
    time.advance(std::chrono::milliseconds(1000));
    for (Node* member : members) {
      for (Node* peer : members) {
        const auto progress = peer->progress();
        if (progress && peer != member) member->on_peer(*progress, peer->last_reported().remote_consistent_lsn);
      }
    }
    const auto serves_all = [&](Node* member) {
      return member->timeline()->view().commit_lsn >= oracle.committed_end();
    };
    if (std::ranges::any_of(members, serves_all)) return;
  }
  oracle.report_violation(fmt::format("after a fence, no member knows that the WAL up to {} is committed",
                                      to_string(oracle.committed_end())));
}

}  // namespace helium::sim
