// A scenario is a scripted sequence of faults that random schedules rarely produce. The seed still chooses the nodes
// and timing.

#include <algorithm>

#include "common/pg/wal/wal_position.h"
#include "common/pg/wal/wal_segment.h"
#include "safekeeper/sim/padded_segment.h"
#include "safekeeper/sim/world.h"

namespace helium::sim {

void World::hold_links_between(Address one, Address other) {
  network.hold(one, other);
  network.hold(other, one);
}

// Starts a scenario that partitions the network during a membership change, when a quorum needs a majority of both the
// old and the new members. While the change proceeds, the running computes reach only members that cannot decide alone.
// Then a new compute reaches only the other members. This catches code that ignores one of the two member lists, or
// counts a member too early.
void World::begin_scenario() {
  const wire::Membership* newest = newest_membership();
  if (scenario_stage_ != 0 || newest == nullptr || !newest->is_joint()) return;
  scenario_compute_ = any_live_compute().address();
  if (!compute(scenario_compute_)->is_running() && random.chance(80)) return;
  new_compute_side_.clear();
  std::vector<uint64_t> staying;
  for (const wire::Member& member : newest->new_members) {
    if (wire::is_in(newest->members, member.id))
      staying.push_back(member.id);
    else
      new_compute_side_.insert(member.id);
  }
  for (size_t i = staying.size(); i > 1; --i) std::swap(staying[i - 1], staying[random.below(i)]);
  if (random.chance(30)) new_compute_side_.clear();
  for (const uint64_t id : staying) {
    if (new_compute_side_.size() < newest->new_members.size() / 2 + 1) new_compute_side_.insert(id);
  }
  old_compute_side_.clear();
  for (const auto* member_list : {&newest->members, &newest->new_members}) {
    for (const wire::Member& member : *member_list) {
      if (!new_compute_side_.contains(member.id)) old_compute_side_.insert(member.id);
    }
  }
  for (size_t i = computes_.size() - std::min(computes_.size(), kMaxRunningComputes); i < computes_.size(); ++i) {
    for (const uint64_t id : new_compute_side_) hold_links_between(computes_[i]->address(), static_cast<Address>(id));
  }
  trace("scenario: the computes cannot reach nodes {}", fmt::join(new_compute_side_, ","));
  scenario_stage_ = 1;
  scenario_end_step_ = step_ + static_cast<int>(random.between(100, 800));
}

// Generates traffic between a compute and the nodes that it can reach.
void World::exchange_messages(Compute& compute, const std::set<uint64_t>& nodes) {
  if (nodes.empty()) return;
  Node& node = *nodes_.at(*std::next(nodes.begin(), static_cast<ptrdiff_t>(random.below(nodes.size()))));
  compute.send_next_message(node);
  if (random.one_in(4)) compute.write();
  for (int i = 0; i < 3; ++i) deliver_one();
  if (node.has_pending_acks()) node.flush();
}

void World::continue_scenario() {
  if (scenario_stage_ == 0) return;
  Compute* old_compute = compute(scenario_compute_);
  if (scenario_stage_ == 2 && random.chance(50))
    exchange_messages(newest_compute(), new_compute_side_);
  else if (old_compute != nullptr)
    exchange_messages(*old_compute, old_compute_side_);
  if (Changer* changer = live_changer(); changer != nullptr && scenario_stage_ == 1) changer->step();
  const wire::Membership* newest = newest_membership();
  const bool is_change_running = scenario_stage_ == 1 && newest != nullptr && newest->is_joint();
  if (step_ < scenario_end_step_ && (is_change_running || scenario_stage_ == 2)) return;
  if (scenario_stage_ == 2) {
    network.release();
    scenario_stage_ = 0;
    return;
  }
  new_compute();
  for (const uint64_t id : old_compute_side_) {
    hold_links_between(newest_compute().address(), static_cast<Address>(id));
    for (const uint64_t other : new_compute_side_)
      hold_links_between(static_cast<Address>(other), static_cast<Address>(id));
  }
  for (const uint64_t id : new_compute_side_) nodes_.at(id)->start();
  trace("scenario: a new compute cannot reach nodes {}", fmt::join(old_compute_side_, ","));
  scenario_stage_ = 2;
  scenario_end_step_ = step_ + static_cast<int>(random.between(60, 250));
}

// Marks the timeline's first WAL segment as expired, as the pageserver does after the retention period. This happens at
// most once per schedule. The second segment is padded with zeros for the object store, because no schedule
// writes enough WAL to fill it.
void World::expire_wal() {
  const Lsn first_retained_lsn = pg::wal_segment_start(pg::wal_segment_number(start_) + 1);
  if (!store || oracle.horizon().lsn.is_valid()) return;
  const Reader& owner = **std::ranges::max_element(readers_, {}, [](const auto& reader) { return reader->durable(); });
  if (owner.durable() <= first_retained_lsn) return;
  const ByteView segment = oracle.committed_wal().subspan(first_retained_lsn - start_);
  const Result<Lsn> first = pg::find_first_record(segment, first_retained_lsn);
  if (!first || *first >= owner.durable()) return;
  const Lsn lsn = pg::as_record_end(*first);
  oracle.set_horizon({lsn, witness_term(owner.durable_history(), lsn)});
  trace("WAL expires: horizon {}, term {}", to_string(lsn), oracle.horizon().term);
  const WalDir dir(*store, timeline_id());
  const Bytes object = compress_padded_segment(pg::wal_segment_number(lsn), segment);
  CHECK(store->put(dir.segment_key(pg::wal_segment_number(lsn)), object, PutMode::kIfAbsent).has_value());
  CHECK(dir.put_horizon(oracle.horizon()).has_value());
  store->before = [this](auto, auto) {
    return has_faults() && random.one_in(10) ? fail(ErrorCode::kUnavailable, "the object store is unavailable")
                                             : Status();
  };
  for (const auto& reader : readers_) {
    if (reader->durable() < first_retained_lsn) reader->copy_durable_state_from(owner);
  }
  for (auto& [id, node] : nodes_) node->housekeep();
}

// Runs a scenario in which one member is cut off while a new compute writes WAL, until some of that WAL has expired.
// Then the previous compute, which has been replaced, sends the member its own WAL. Finally the power fails while the
// member catches up with the new compute.
void World::run_lagging_member_scenario() {
  std::set<uint64_t> members;
  for (uint64_t id = 1; id <= member_count_; ++id) members.insert(id);
  Compute& deposed = newest_compute();
  for (int i = 0; i < 100 && !deposed.is_running(); ++i) exchange_messages(deposed, members);
  Node& lagging = *nodes_.at(1 + random.below(member_count_));
  members.erase(lagging.id());
  trace("scenario: node {} misses the next term", lagging.id());
  new_compute();
  for (int i = 0; i < 300 && !oracle.horizon().lsn.is_valid(); ++i) {
    for (const uint64_t id : members) nodes_.at(id)->start();
    exchange_messages(newest_compute(), members);
    readers_.front()->poll();
    expire_wal();
  }
  lagging.start();
  for (int i = 0; i < 2; ++i) deposed.write(2000);
  for (int i = 0; i < 5; ++i) exchange_messages(deposed, {lagging.id()});
  lagging.disk().cut_power_at(random.below(50));
  for (int i = 0; i < 20; ++i) exchange_messages(newest_compute(), {lagging.id()});
  lagging.start();
}

// Randomly schedules a kill or power failure on the disk of a node that is about to truncate.
void World::inject_fault_into_truncation(SimDisk& disk) {
  if (faults_stopped_ || profile_ != Profile::kDisks || random.chance(60)) return;
  const uint64_t operation = random.below(12);
  if (random.chance(50))
    disk.kill_at(operation);
  else
    disk.cut_power_at(operation);
}

// Kills the process, restarts it with the page cache intact, and then cuts the power.
void World::kill_then_cut_power(Node& node) {
  node.kill();
  node.start();
  if (random.chance(50)) node.flush();
  node.power_off();
  node.start();
}

}  // namespace helium::sim
