// A scenario is a scripted sequence of faults that random schedules rarely produce. The seed still chooses the nodes and
// timing.

#include <algorithm>

#include "common/pg/wal/wal_position.h"
#include "common/pg/wal/wal_segment.h"
#include "safekeeper/sim/world.h"

namespace helium::sim {

void World::hold_apart(Address one, Address other) {
  network.hold(one, other);
  network.hold(other, one);
}

// Starts a scenario that partitions a joint membership. While the change proceeds, the running computes reach only members
// that cannot decide alone. Then a new compute reaches only the other members. This catches code that ignores one of
// the two member lists, or counts a member too early.
void World::begin_plot() {
  const wire::Membership* newest = newest_membership();
  if (plot_stage_ != 0 || newest == nullptr || !newest->is_joint()) return;
  plot_compute_ = any_live_compute().address();
  if (!compute(plot_compute_)->runs() && random.chance(80)) return;
  plot_side_.clear();
  std::vector<uint64_t> staying;
  for (const wire::Member& member : newest->new_members) {
    if (wire::is_in(newest->members, member.id)) staying.push_back(member.id);
    else plot_side_.insert(member.id);
  }
  for (size_t i = staying.size(); i > 1; --i) std::swap(staying[i - 1], staying[random.below(i)]);
  if (random.chance(30)) plot_side_.clear();
  for (const uint64_t id : staying) {
    if (plot_side_.size() < newest->new_members.size() / 2 + 1) plot_side_.insert(id);
  }
  plot_rest_.clear();
  for (const auto* half : {&newest->members, &newest->new_members}) {
    for (const wire::Member& member : *half) {
      if (!plot_side_.contains(member.id)) plot_rest_.insert(member.id);
    }
  }
  for (size_t i = computes_.size() - std::min(computes_.size(), kComputesAlive); i < computes_.size(); ++i) {
    for (const uint64_t id : plot_side_) hold_apart(computes_[i]->address(), static_cast<Address>(id));
  }
  trace("scenario: the computes cannot reach nodes {}", fmt::join(plot_side_, ","));
  plot_stage_ = 1;
  plot_until_ = step_ + static_cast<int>(random.between(100, 800));
}

// Generates traffic between a compute and the nodes that it can reach.
void World::work_between(Compute& compute, const std::set<uint64_t>& nodes) {
  if (nodes.empty()) return;
  Node& node = *nodes_.at(*std::next(nodes.begin(), static_cast<ptrdiff_t>(random.below(nodes.size()))));
  compute.talk_to(node);
  if (random.one_in(4)) compute.write();
  for (int i = 0; i < 3; ++i) deliver_one();
  if (node.has_unanswered()) node.flush();
}

void World::continue_plot() {
  if (plot_stage_ == 0) return;
  Compute* before = compute(plot_compute_);
  if (plot_stage_ == 2 && random.chance(50)) work_between(newest_compute(), plot_side_);
  else if (before != nullptr) work_between(*before, plot_rest_);
  if (Changer* changer = live_changer(); changer != nullptr && plot_stage_ == 1) changer->step();
  const wire::Membership* newest = newest_membership();
  const bool goes_on = plot_stage_ == 1 && newest != nullptr && newest->is_joint();
  if (step_ < plot_until_ && (goes_on || plot_stage_ == 2)) return;
  if (plot_stage_ == 2) {
    network.release();
    plot_stage_ = 0;
    return;
  }
  new_compute();
  for (const uint64_t id : plot_rest_) {
    hold_apart(newest_compute().address(), static_cast<Address>(id));
    for (const uint64_t other : plot_side_) hold_apart(static_cast<Address>(other), static_cast<Address>(id));
  }
  for (const uint64_t id : plot_side_) nodes_.at(id)->start();
  trace("scenario: a new compute cannot reach nodes {}", fmt::join(plot_rest_, ","));
  plot_stage_ = 2;
  plot_until_ = step_ + static_cast<int>(random.between(60, 250));
}

// Expires the first segment once, as the pageserver would. The store gets only the beginning of the next segment,
// because no schedule fills it.
void World::expire_wal() {
  const Lsn kept_from = pg::wal_segment_start(pg::wal_segment_number(start_) + 1);
  if (!store || truth.horizon().lsn.is_valid()) return;
  const Reader& owner = **std::ranges::max_element(readers_, {}, [](const auto& reader) { return reader->durable(); });
  if (owner.durable() <= kept_from) return;
  const ByteView segment = truth.committed_wal().subspan(kept_from - start_);
  const Result<Lsn> first = pg::find_first_record(segment, kept_from);
  if (!first || *first >= owner.durable()) return;
  const Lsn lsn = pg::as_record_end(*first);
  truth.expires({lsn, witness_term(owner.durable_history(), lsn)});
  trace("WAL expires: horizon {}, term {}", to_string(lsn), truth.horizon().term);
  const WalFolder folder(*store, timeline_id());
  CHECK(store->put(folder.segment_key(pg::wal_segment_number(lsn)), segment, PutMode::kIfAbsent).has_value());
  CHECK(folder.put_horizon(truth.horizon()).has_value());
  store->before = [this](auto, auto) { return faulty() && random.one_in(10) ? fail(ErrorCode::kUnavailable, "the object store is unavailable") : Status(); };
  for (const auto& reader : readers_) {
    if (reader->durable() < kept_from) reader->take_index_of(owner);
  }
  for (auto& [id, node] : nodes_) node->housekeep();
}

// Keeps one member away from the next compute until WAL has expired. Then the deposed compute reaches that member
// first, and the power fails while the member catches up.
void World::leave_one_behind() {
  std::set<uint64_t> members;
  for (uint64_t id = 1; id <= member_count_; ++id) members.insert(id);
  Compute& deposed = newest_compute();
  for (int i = 0; i < 100 && !deposed.runs(); ++i) work_between(deposed, members);
  Node& late = *nodes_.at(1 + random.below(member_count_));
  members.erase(late.id());
  trace("scenario: node {} misses the next term", late.id());
  new_compute();
  for (int i = 0; i < 300 && !truth.horizon().lsn.is_valid(); ++i) {
    for (const uint64_t id : members) nodes_.at(id)->start();
    work_between(newest_compute(), members);
    readers_.front()->poll();
    expire_wal();
  }
  late.start();
  for (int i = 0; i < 2; ++i) deposed.write(2000);
  for (int i = 0; i < 5; ++i) work_between(deposed, {late.id()});
  late.disk().cut_at(random.below(50));
  for (int i = 0; i < 20; ++i) work_between(newest_compute(), {late.id()});
  late.start();
}

// Randomly schedules a kill or power failure on the disk of a node that is about to truncate.
void World::aim_at_truncation(SimDisk& disk) {
  if (quiet_ || profile_ != Profile::kDisks || random.chance(60)) return;
  const uint64_t operation = random.below(12);
  if (random.chance(50)) disk.kill_at(operation);
  else disk.cut_at(operation);
}

// Kills the process, restarts it with the page cache intact, and then cuts the power.
void World::kill_and_cut(Node& node) {
  node.kill();
  node.start();
  if (random.chance(50)) node.flush();
  node.power_off();
  node.start();
}

}  // namespace helium::sim
