#include "safekeeper/sim/world.h"

#include <algorithm>
#include <cstdlib>

#include "common/base/testing/check_handler.h"
#include "common/pg/constants.h"
#include "common/wire/quorum.h"

namespace helium::sim {
namespace {

constexpr Address kDeadCompute = 99, kFirstCompute = 100, kFirstChanger = 1000, kFirstReader = 2000;
constexpr int kProgressRounds = 600;

}  // namespace

TenantTimelineId World::timeline_id() {
  TenantTimelineId id;
  id.tenant.bytes[0] = 1;
  id.timeline.bytes[0] = 2;
  return id;
}

Profile profile_of(uint64_t seed) {
  switch (seed % 8) {
    case 0:
    case 2:
    case 5: return Profile::kChanges;
    case 7: return Profile::kDisks;
    default: return Profile::kGeneral;
  }
}

// -- setup ------------------------------------------------------------------------------------------------------------

Lsn World::choose_start() {
  constexpr uint64_t kSegment = pg::kWalSegmentSize, kPage = pg::kWalPageSize;
  const auto aligned = [](uint64_t n) { return n / 8 * 8; };
  if (has_expiry_) return Lsn(2 * kSegment - aligned(random.between(100, 1500)));
  switch (profile_ == Profile::kDisks ? 5 : random.below(6)) {
    case 0: return Lsn(kSegment + 0x128);
    case 1: return Lsn(2 * kSegment);          // Exactly at the start of a segment.
    case 2: return Lsn(kSegment + 7 * kPage);  // Exactly at the start of a page.
    default: break;
  }
  if (profile_ == Profile::kDisks && random.one_in(3)) return Lsn(2 * kSegment - aligned(random.between(40, 130)));
  // Start shortly before the end of a segment.
  const uint64_t before = aligned(random.between(64, random.chance(50) ? 4000 : 60000));
  const Lsn lsn(2 * kSegment - before);
  return pg::wal_page_offset(lsn) < 40 ? lsn + 40 : lsn;
}

World::World(uint64_t seed)
    : random(seed),
      network(random),
      profile_(profile_of(seed)),
      has_expiry_(seed / 8 % 4 == 2),
      has_tokens_(seed / kSeedsWithTokens % 2 == 1),
      start_(choose_start()),
      oracle(start_),
      tracing_(std::getenv("HELIUM_SIM_TRACE") != nullptr) {
  const bool is_small = profile_ != Profile::kGeneral && random.chance(75);
  member_count_ = is_small ? 3 : random.chance(75) ? 3 : random.chance(60) ? 5 : random.chance(50) ? 4 : 2;
  const uint64_t cuts[] = {0, 60, 200, 400, 1000};
  power_cut_one_in_ = cuts[random.below(5)];
  has_damage_ = random.chance(25);
  has_full_disks_ = random.chance(30);
  has_changes_ = random.chance(50);
  has_kills_ = random.chance(60);
  max_record_bytes = random.one_in(40) ? 3'000'000 : random.one_in(5) ? 100'000 : random.chance(50) ? 20'000 : 2000;
  max_send_bytes = random.one_in(3) ? 64 : random.chance(50) ? 1000 : 200'000;
  if (profile_ == Profile::kChanges) {
    has_changes_ = true;
    has_few_faults_ = random.chance(60);
    if (has_few_faults_) power_cut_one_in_ = 0;
    has_damage_ = random.chance(40);
    has_full_disks_ = false;
    max_record_bytes = 2000;
  } else if (profile_ == Profile::kDisks) {
    has_changes_ = random.chance(20);
    has_kills_ = true;
    max_record_bytes = random.chance(50) ? 20'000 : 300;
  }
  if (has_expiry_) store = std::make_shared<MemoryStore>();
  for (uint64_t id = 1; id <= member_count_ + (profile_ == Profile::kChanges ? 6 : 4); ++id)
    nodes_[id] = std::make_unique<Node>(*this, id);
}

World::~World() = default;

safekeeper::ControlFile World::initial_control(uint64_t node) const {
  safekeeper::ControlFile control;
  control.safekeeper_id = node;
  control.id = timeline_id();
  control.pg_version = kPgVersion;
  control.system_id = kSystemId;
  for (uint64_t id = 1; id <= member_count_; ++id) {
    control.acceptor.membership.members.push_back({id, "node", static_cast<uint16_t>(id), 0});
  }
  control.acceptor.start_lsn = control.acceptor.commit_lsn = control.local_start_lsn = start_;
  control.flushed_lsn = control.verify_lsn = start_;
  return control;
}

// Retries, like the control plane, until each member has the timeline.
void World::create_timeline() {
  for (auto& [id, node] : nodes_) {
    node->disk().set_cut_chance(power_cut_one_in_);
    for (bool done = false; !done;) {
      node->start();
      if (id > member_count_)
        done = node->is_up();
      else
        node->create(initial_control(id));
      done = done || node->timeline() != nullptr;
    }
  }
}

Node* World::node(uint64_t id) {
  const auto found = nodes_.find(id);
  return found == nodes_.end() ? nullptr : found->second.get();
}
Node& World::any_node() {
  // Prefer nodes that have the timeline.
  while (true) {
    Node& node = *nodes_.at(1 + random.below(nodes_.size()));
    if (node.timeline() || random.one_in(8)) return node;
  }
}
Compute* World::compute(Address address) {
  for (size_t i = computes_.size() - std::min(computes_.size(), kMaxRunningComputes); i < computes_.size(); ++i) {
    if (computes_[i]->address() == address) return computes_[i].get();
  }
  return nullptr;
}
Compute& World::any_live_compute() {
  const size_t alive = std::min(computes_.size(), kMaxRunningComputes);
  return *computes_[computes_.size() - 1 - (random.chance(75) ? 0 : random.below(alive))];
}
Changer* World::changer(Address address) {
  const auto live = std::ranges::find(live_changers_, address, &Changer::address);
  return live == live_changers_.end() ? nullptr : *live;
}
Changer* World::live_changer() {
  if (live_changers_.size() < 2) return live_changers_.empty() ? nullptr : live_changers_.front();
  return live_changers_[random.below(live_changers_.size())];
}
wire::TermRange World::terms_of(Address compute) const {
  if (compute == same_start_as_previous_) --compute;
  return has_tokens_ ? wire::TermRange::of_start(static_cast<uint64_t>(compute - kDeadCompute)) : wire::TermRange();
}
void World::new_compute() {
  computes_.push_back(std::make_unique<Compute>(*this, kFirstCompute + static_cast<Address>(computes_.size())));
}

void World::record_vote(uint64_t node, const wire::VoteRequest& request, uint64_t log_term, Bytes log) {
  votes_.insert_or_assign({node, request.term, request.proposer}, Vote{log_term, std::move(log)});
  while (votes_.size() > 60) {
    // Drop the vote of the oldest term, which is no longer needed.
    const auto oldest = std::ranges::min_element(votes_, {}, [](const auto& vote) { return std::get<1>(vote.first); });
    votes_.erase(oldest);
  }
}
const Vote* World::vote_of(uint64_t node, uint64_t term, const ProposerId& proposer) const {
  const auto found = votes_.find({node, term, proposer});
  return found == votes_.end() ? nullptr : &found->second;
}

Lsn World::min_reader_durable_lsn() const {
  return (*std::ranges::min_element(readers_, {}, [](const auto& reader) { return reader->durable(); }))->durable();
}

// -- events -----------------------------------------------------------------------------------------------------------

void World::deliver_one() {
  if (network.empty()) return;
  network.deliver_one(
      [&](Address to) { return to < kFirstCompute && nodes_.at(static_cast<uint64_t>(to))->is_busy(); });
}

void World::run_event() {
  if (has_tokens_ && computes_.size() > 1 && random.one_in(20)) {
    Compute& deposed = *computes_[random.below(computes_.size() - 1)];
    deposed.forge(any_node(), newest_compute());
  }
  // Membership changes keep sending requests to all nodes, so deliver extra messages to keep the queue short.
  for (int i = 0; profile_ == Profile::kChanges && i < 3; ++i) deliver_one();
  if (profile_ == Profile::kChanges && random.one_in(4)) {
    continue_scenario();
    if (random.one_in(40)) begin_scenario();
    if (live_changers_.size() < 2 && random.one_in(live_changers_.empty() ? 10 : 60)) return start_change();
    Changer* changer = live_changer();
    if (changer != nullptr) changer->step();
    if (changer != nullptr && changer->change().is_finished()) drop_changer(changer);
    return;
  }
  const uint64_t choice = random.below(100);
  if (choice < 45 && !network.empty()) {
    deliver_one();
  } else if (choice < 70) {
    any_live_compute().send_next_message(any_node());
  } else if (choice < 78) {
    Node& one = any_node();
    if (one.has_pending_acks()) one.flush();
  } else if (choice < 84) {
    any_live_compute().write();
  } else if (choice < 87) {
    readers_[random.below(readers_.size())]->poll();
    expire_wal();
  } else if (choice < 90) {
    Node& from = any_node();
    const auto progress = from.progress();
    if (!progress) return;
    // Simulate the broker, which forwards the progress to all other members.
    for (const wire::Member& member : wire::all_members(from.last_reported().membership)) {
      if (member.id == from.id()) continue;
      network.send(static_cast<int>(from.id()), static_cast<int>(member.id),
                   [&to = *nodes_.at(member.id), progress = *progress,
                    remote = from.last_reported().remote_consistent_lsn] { to.on_peer(progress, remote); });
    }
  } else if (choice < 91) {
    Node& one = any_node();
    Node& peer = any_node();
    if (random.chance(50))
      one.follow();
    else if (one.id() != peer.id())
      one.catch_up(peer);
  } else if (choice < 92) {
    any_node().housekeep();
  } else if (Changer* changer = live_changer()) {
    for (int i = 0; i < 4; ++i) changer->step();
    if (changer->change().is_finished() && random.one_in(10)) drop_changer(changer);
  } else if (has_changes_ && random.one_in(20)) {
    start_change();
  }
}

bool World::can_lose(const Node& victim) const {
  // In every membership that any node still has, a majority of each member list must stay healthy.
  for (const auto& [id, node] : nodes_) {
    const wire::Membership& membership = node->last_reported().membership;
    for (const auto* member_list : {&membership.members, &membership.new_members}) {
      const auto healthy_count = std::ranges::count_if(*member_list, [&](const wire::Member& member) {
        return member.id != victim.id() && nodes_.at(member.id)->is_healthy();
      });
      if (!member_list->empty() && static_cast<size_t>(healthy_count) <= member_list->size() / 2) return false;
    }
  }
  return true;
}

void World::crash_a_node() {
  Node& victim = any_node();
  if (has_damage_ && random.one_in(3) && can_lose(victim)) {
    victim.power_off();
    if (random.chance(70) ? victim.damage() : false) {
      ++stats.damaged;
      victim.start();
    } else if (has_changes_ || planted(Bug::kRejoinsAfterDiskLoss)) {
      victim.lose_disk();
    }
    return;
  }
  if (planted(Bug::kRejoinsAfterDiskLoss) && random.one_in(2) && can_lose(victim) && victim.timeline()) {
    victim.lose_disk();
    victim.start();
    victim.create(initial_control(victim.id()));
    return;
  }
  if (profile_ == Profile::kDisks && victim.has_pending_acks() && random.chance(50)) return kill_then_cut_power(victim);
  const uint64_t crash_kind = random.below(4);
  if (crash_kind == 0 && has_kills_) return victim.kill();
  if (crash_kind == 1 && has_kills_) return victim.stop();
  victim.power_off();
}

void World::cut_links() {
  const int isolated = static_cast<int>(any_node().id());
  std::vector<Address> others;
  for (const auto& compute : computes_) others.push_back(compute->address());
  for (const auto& [id, node] : nodes_) others.push_back(static_cast<Address>(id));
  for (const auto& changer : changers_) others.push_back(changer->address());
  for (const Address other : others) {
    if (random.chance(60)) network.cut(other, isolated);
    if (random.chance(60)) network.cut(isolated, other);
  }
}

// Splits the network into two fully connected sides. Computes and changers may be on either side. Readers reach both.
void World::partition_network() {
  network.heal();
  ++stats.partitions;
  std::vector<Address> sides[2];
  const auto put = [&](Address address) { sides[random.below(2)].push_back(address); };
  for (size_t i = computes_.size() - std::min(computes_.size(), kMaxRunningComputes); i < computes_.size(); ++i) {
    put(computes_[i]->address());
  }
  for (const auto& [id, node] : nodes_) put(static_cast<Address>(id));
  for (const Changer* changer : live_changers_) put(changer->address());
  for (const Address one : sides[0]) {
    for (const Address other : sides[1]) {
      network.cut(one, other);
      network.cut(other, one);
    }
  }
}

// Returns the newest membership that any node has reported, as an operator would see it.
const wire::Membership* World::newest_membership() const {
  const wire::Membership* newest = nullptr;
  for (const auto& [id, node] : nodes_) {
    if (node->last_reported().membership.members.empty()) continue;
    if (newest == nullptr || node->last_reported().membership.generation > newest->generation)
      newest = &node->last_reported().membership;
  }
  return newest;
}

void World::add_changer(walclient::MembershipChange::Config config) {
  for (const auto& [id, node] : nodes_) config.known.push_back({id, "node", static_cast<uint16_t>(id), 0});
  config.id = ChangerId{{static_cast<uint8_t>(changers_.size() + 1)}};
  const Address address = kFirstChanger + static_cast<Address>(changers_.size());
  trace("changer {}: replace node {} with node {}{}", address, config.remove, config.add.id,
        config.abort ? ", abort" : "");
  changers_.push_back(std::make_unique<Changer>(*this, address, std::move(config)));
  live_changers_.push_back(changers_.back().get());
  ++stats.changes_started;
}

void World::start_change() {
  const wire::Membership* newest = newest_membership();
  if (newest == nullptr) return;
  walclient::MembershipChange::Config config;
  if (!changers_.empty() && random.chance(50)) {
    config = changers_.back()->config();  // Repeat the last command.
    config.known.clear();
    config.abort = random.one_in(6);
  } else {
    const auto& members = newest->members;
    const auto lost =
        std::ranges::find_if(members, [&](const wire::Member& m) { return !nodes_.at(m.id)->is_healthy(); });
    config.remove = lost != members.end() ? lost->id : members[random.below(members.size())].id;
    const uint64_t add = 1 + random.below(nodes_.size());
    if (wire::is_in(members, add) || nodes_.at(add)->is_lost()) return;
    if (profile_ == Profile::kChanges && nodes_.at(add)->may_have_tombstone() && random.chance(80)) return;
    config.add = {add, "node", static_cast<uint16_t>(add), 0};
    config.abort = random.one_in(20);
  }
  add_changer(std::move(config));
}

void World::drop_changer(Changer* changer) {
  if (changer == nullptr) return;
  const auto state = changer->change().state();
  if (state == walclient::MembershipChange::State::kDone)
    ++stats.changes_done;
  else if (!changer->change().is_finished())
    ++stats.changers_died;
  trace("changer {} ends: {} {}", changer->address(), to_string(state), changer->change().error());
  std::erase(live_changers_, changer);
}

void World::inject_fault() {
  if (has_few_faults_) {
    // Inject only a few random faults. In this schedule, most faults come from the scripts in scenarios.cc.
    if (random.one_in(6)) new_compute();
    if (random.one_in(8)) any_live_compute().restart();
    if (random.one_in(8)) crash_a_node();
    if (random.one_in(3)) {
      for (auto& [id, node] : nodes_) node->start();
    }
    return;
  }
  if (profile_ != Profile::kGeneral) {
    // Inject fewer faults than in the kGeneral profile, so that the system makes more progress between them.
    if (random.chance(50)) return;
    if (random.one_in(6)) return partition_network();
    if (random.one_in(6)) return network.heal();
  }
  switch (random.below(18)) {
    case 0: return any_live_compute().restart();
    case 16:
    case 17: return new_compute();
    case 1:
    case 2:
    case 3: return crash_a_node();
    case 4:
    case 5:
    case 6:
    case 7:
      for (auto& [id, node] : nodes_) {
        if (random.chance(60)) node->start();
      }
      return;
    case 8:
    case 9: return cut_links();
    case 10:
      for (auto& [id, node] : nodes_) node->disk().set_full(has_full_disks_ && random.one_in(4));
      slow_node_ = random.chance(30) ? any_node().id() : 0;
      return;
    case 11: return readers_[random.below(readers_.size())]->crash();
    case 12: return time.advance(std::chrono::milliseconds(static_cast<int64_t>(random.below(3'600'000)) - 600'000));
    case 13:
      if (!has_changes_) return;
      if (Changer* changer = live_changer();
          changer != nullptr && (changer->change().is_finished() || random.one_in(5))) {
        drop_changer(changer);
      }
      if (live_changers_.empty()) start_change();
      return;
    default: return network.heal();
  }
}

// -- after the faults -------------------------------------------------------------------------------------------------

void World::stop_faults() {
  trace("the faults stop");
  faults_stopped_ = true;
  network.stop_faults();
  network.heal();
  network.release();
  network.drop_all_messages();
  slow_node_ = 0;
  for (auto& [id, node] : nodes_) {
    node->disk().stop_faults();
    node->start();
  }
}

bool World::have_all_reached(Lsn target) {
  for (const auto& [id, node] : nodes_) {
    const auto timeline = node->timeline();
    if (!timeline) continue;
    const auto view = timeline->view();
    const Compute& compute = *computes_.back();
    const wire::Membership* newest = compute.proposer().newest();
    if (newest != nullptr && wire::is_member(*newest, id) && view.commit_lsn < target) return false;
  }
  return std::ranges::all_of(readers_, [&](const auto& reader) { return reader->position() >= target; });
}

// Returns true if a member of `newest` accepts no WAL until a changer updates it. Such a member has a membership
// without itself. A proposer cannot replace that membership, because the member has promised a generation above
// `newest`.
bool World::has_member_blocked_by_promise(const wire::Membership& newest) const {
  return std::ranges::any_of(newest.members, [&](const wire::Member& member) {
    const auto timeline = nodes_.at(member.id)->timeline();
    if (!timeline) return false;
    const wire::MembershipReply state = timeline->acceptor().membership();
    return !wire::is_member(state.membership, member.id) && state.promised_generation > newest.generation;
  });
}

// Starts a changer that finishes a half-done membership change, if there is one. The placement controller runs an abort
// if a member has an old generation and most members are up. This function does so only where nothing else can help, so
// that the other cases still test the proposer.
void World::resume_change() {
  const wire::Membership* newest = newest_membership();
  if (newest == nullptr || changers_.empty()) return;
  walclient::MembershipChange::Config config;
  if (!newest->is_joint()) {
    std::set<uint64_t> up_to_date;
    for (const auto& [id, node] : nodes_) {
      if (node->timeline() && node->last_reported().membership == *newest) up_to_date.insert(id);
    }
    if (is_quorum(*newest, up_to_date) && !has_member_blocked_by_promise(*newest)) return;
    config = changers_.back()->config();
    config.known.clear();
    config.abort = true;  // No change is half done, so an abort only makes the members accept the newest membership.
    return add_changer(std::move(config));
  }
  for (const wire::Member& member : newest->members) {
    if (!wire::is_in(newest->new_members, member.id)) config.remove = member.id;
  }
  for (const wire::Member& member : newest->new_members) {
    if (!wire::is_in(newest->members, member.id)) config.add = member;
  }
  // Abort the change if the new member does not have the timeline, as the real command's error message tells the
  // operator to do.
  config.abort = nodes_.at(config.add.id)->timeline() == nullptr;
  add_changer(std::move(config));
}

// Returns the newest compute. Restarts it periodically if its election is stuck or its term is abandoned.
Compute& World::active_compute(int round) {
  if (newest_compute().is_finished()) new_compute();
  Compute& compute = newest_compute();
  if ((!compute.is_running() || compute.is_abandoned()) && round % 30 == 29) compute.restart();
  return compute;
}

void World::check_progress() {
  stop_faults();
  while (!live_changers_.empty()) drop_changer(live_changers_.back());
  new_compute();
  resume_change();
  Lsn target;
  for (int round = 0; round < kProgressRounds && !oracle.violation(); ++round) {
    ++step_;
    time.advance(std::chrono::milliseconds(1000));
    Compute& compute = active_compute(round);
    for (auto& [id, node] : nodes_) compute.send_next_message(*node);
    if (!live_changers_.empty()) {
      Changer* changer = live_changers_.back();
      changer->step();
      if (changer->change().is_finished()) {
        const bool failed = changer->change().state() == walclient::MembershipChange::State::kFailed;
        drop_changer(changer);
        if (failed) resume_change();  // Retry, as an operator would.
      }
    }
    while (!network.empty()) network.deliver_one({});
    for (auto& [id, node] : nodes_) node->flush();
    for (auto& [id, node] : nodes_) {
      for (auto& [peer_id, peer] : nodes_) {
        const auto progress = peer->progress();
        if (progress && peer_id != id && round % 4 == 0)
          node->on_peer(*progress, peer->last_reported().remote_consistent_lsn);
      }
      node->housekeep();
    }
    while (!network.empty()) network.deliver_one({});
    for (auto& reader : readers_) reader->poll();
    if (compute.is_running() && !target.is_valid()) {
      compute.write();
      compute.write();
      target = oracle.end_of(compute.proposer().term());
    } else if (!compute.is_running()) {
      target = Lsn();
    }
    if (target.is_valid() && compute.proposer().commit_lsn() >= target && have_all_reached(target) &&
        live_changers_.empty()) {
      check_peer_catch_up();
      check_abandoned_vote();
      return check_fence();
    }
  }
  std::string state;
  for (const auto& [id, node] : nodes_) {
    const auto timeline = node->timeline();
    if (!timeline) continue;
    const auto view = timeline->view();
    state += fmt::format("; node {}: {}{}, term {}, log term {}, flush {}, commit {}", id, to_string(view.membership),
                         view.filling ? " (filling)" : "", view.term, view.log_term, to_string(view.flush_lsn),
                         to_string(view.commit_lsn));
  }
  for (const Changer* changer : live_changers_) {
    state += fmt::format("; changer: {} {}", to_string(changer->change().state()), changer->change().describe_status());
  }
  stalled_ = !oracle.violation();
  oracle.report_violation(fmt::format("no progress after the faults stopped (target {}){}", to_string(target), state));
}

// Checks that a member that missed WAL, possibly of a new term, fetches all of it from its peers when it returns after
// the compute has exited.
void World::check_peer_catch_up() {
  const wire::Membership* newest = newest_compute().proposer().newest();
  if (newest == nullptr || newest->is_joint() || newest->members.size() < 3) return;
  std::vector<Node*> members;
  for (const wire::Member& member : newest->members) {
    if (nodes_.at(member.id)->timeline() && nodes_.at(member.id)->is_healthy())
      members.push_back(nodes_.at(member.id).get());
  }
  // This check takes one member down, so skip it if the remaining healthy members would not form a majority.
  if (members.size() <= majority(newest->members.size())) return;
  Node& lagging = *members[random.below(members.size())];
  // A member with an outdated membership cannot catch up by itself, because only a proposer or changer can update its
  // membership.
  if (lagging.last_reported().membership != *newest) return;
  random.chance(50) ? lagging.power_off() : lagging.kill();
  if (random.chance(50)) new_compute();
  Lsn target;
  for (int round = 0; round < kProgressRounds && !oracle.violation(); ++round) {
    ++step_;
    time.advance(std::chrono::milliseconds(1000));
    Compute& compute = active_compute(round);
    const bool is_written = target.is_valid() && compute.proposer().commit_lsn() >= target;
    if (is_written) {
      network.drop_all_messages();  // The compute exits, and its messages in flight are lost.
      lagging.start();
    } else if (compute.is_running() && !target.is_valid()) {
      compute.write();
      compute.write();
      target = oracle.end_of(compute.proposer().term());
    } else if (!compute.is_running()) {
      target = Lsn();
    }
    for (Node* member : members) {
      if (!is_written && member != &lagging) compute.send_next_message(*member);
    }
    while (!network.empty()) network.deliver_one({});
    for (Node* member : members) member->flush();
    while (!network.empty()) network.deliver_one({});
    for (Node* member : members) {
      for (Node* peer : members) {
        const auto progress = peer->progress();
        if (progress && peer != member) member->on_peer(*progress, peer->last_reported().remote_consistent_lsn);
      }
      member->housekeep();
    }
    for (auto& reader : readers_) reader->poll();
    expire_wal();
    if (is_written) lagging.follow();
    if (is_written && lagging.timeline() && lagging.timeline()->view().commit_lsn >= target) return;
  }
  // If the compute did not commit, there is nothing to fetch.
  if (oracle.violation() || !target.is_valid() || newest_compute().proposer().commit_lsn() < target) return;
  stalled_ = true;
  oracle.report_violation(fmt::format(
      "node {} did not catch up to {} without a compute: flush {}, commit {}, term {}, log term {}", lagging.id(),
      to_string(target), to_string(lagging.last_reported().flush_lsn), to_string(lagging.last_reported().commit_lsn),
      lagging.last_reported().term, lagging.last_reported().log_term));
}

// Makes one member promise a later term to a compute that then dies, and stops so many other members that the quorum
// needs this one. Checks that the running compute gets that member to accept its WAL again and is not fenced.
void World::check_abandoned_vote() {
  Compute& compute = newest_compute();
  if (oracle.violation() || !compute.is_running() || compute.proposer().newest()->is_joint()) return;
  const wire::Membership membership = *compute.proposer().newest();
  std::vector<Node*> members;
  for (const wire::Member& member : membership.members) {
    Node& node = *nodes_.at(member.id);
    if (node.timeline() && node.is_healthy() && node.last_reported().membership == membership) members.push_back(&node);
  }
  if (members.size() < 3 || members.size() < membership.members.size()) return;
  for (size_t i = members.size(); i > 1; --i) std::swap(members[i - 1], members[random.below(i)]);
  const wire::VoteRequest request{.generation = membership.generation,
                                  .term = members.front()->last_reported().term + random.between(1, 3),
                                  .proposer = ProposerId{{1, 2, 3}}};
  // With authentication, send the vote request in the name of the running compute, as if from an earlier run of it. If
  // the member promised a term to a compute that started later, it would rightly refuse every term that the running
  // compute's token allows.
  members.front()->on_push(has_tokens_ ? compute.address() : kDeadCompute,
                           wire::encode(wire::ProposerMessage(request)));
  for (; members.size() > majority(membership.members.size()); members.pop_back()) members.back()->power_off();
  Lsn target;
  for (int round = 0; round < kProgressRounds && !oracle.violation(); ++round) {
    ++step_;
    time.advance(std::chrono::milliseconds(1000));
    if ((!compute.is_running() || compute.is_abandoned()) && round % 10 == 9) compute.restart();
    if (!compute.is_running()) target = Lsn();
    if (compute.is_running() && !target.is_valid()) {
      compute.write();
      target = oracle.end_of(compute.proposer().term());
    }
    for (Node* member : members) compute.send_next_message(*member);
    while (!network.empty()) network.deliver_one({});
    for (Node* member : members) member->flush();
    while (!network.empty()) network.deliver_one({});
    if (target.is_valid() && compute.proposer().commit_lsn() >= target) return;
  }
  stalled_ = !oracle.violation();
  oracle.report_violation(fmt::format("compute {} makes no progress after node {} voted for a compute that died",
                                      compute.address(), members.front()->id()));
}

void World::collect_disk_stats() {
  for (const auto& [id, node] : nodes_) {
    const SimDisk::Stats& disk_stats = node->disk().stats();
    stats.lost_pages += disk_stats.lost_pages;
    stats.torn_pages += disk_stats.torn_pages;
    stats.lost_dir_entries += disk_stats.lost_dir_entries;
  }
  stats.commits = oracle.commits();
  stats.records = oracle.record_count();
  stats.schedules = 1;
  stats.events = static_cast<uint64_t>(step_);
}

Outcome World::run(int steps) {
  try {
    create_timeline();
    for (Address i = 0; i < 2; ++i) readers_.push_back(std::make_unique<Reader>(*this, kFirstReader + i));
    new_compute();
    if (has_expiry_ && profile_ == Profile::kDisks && member_count_ > 2) run_lagging_member_scenario();
    for (step_ = 0; step_ < steps && !oracle.violation(); ++step_) {
      time.advance(std::chrono::milliseconds(random.below(40)));
      if (random.one_in(40)) inject_fault();
      run_event();
    }
    if (!oracle.violation()) check_progress();
  } catch (const CheckFailed& failed) {
    oracle.report_violation("CHECK failed: " + failed.what);
  }
  collect_disk_stats();
  return {oracle.violation(), stalled_, stats, oracle.fingerprint()};
}

Outcome run(uint64_t seed, Bug bug, int steps) {
  set_planted_bug(bug);
  World world(seed);
  Outcome outcome = world.run(steps);
  set_planted_bug(Bug::kNone);
  return outcome;
}

}  // namespace helium::sim
