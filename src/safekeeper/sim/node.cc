#include "safekeeper/sim/node.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/pg/constants.h"
#include "common/pg/wal/wal_stream.h"
#include "safekeeper/sim/world.h"

namespace helium::sim {

using safekeeper::ControlFile;
using safekeeper::Environment;
using safekeeper::Safekeeper;
using safekeeper::Timeline;
using safekeeper::TimelineView;

namespace {

std::string dir() {
  return std::string(World::kDatadir) + "/" + to_string(World::timeline_id().tenant) + "/" +
         to_string(World::timeline_id().timeline);
}
std::string control_path() { return dir() + "/" + safekeeper::kControlFileName; }

}  // namespace

Node::Node(World& world, uint64_t id) : world_(world), id_(id), disk_(world.random) {
  disk_.should_skip = [](SimDisk::Operation operation, const std::string& path) {
    switch (operation) {
      case SimDisk::Operation::kSync: return planted(Bug::kControlNotSynced) && path.ends_with(".control.tmp");
      case SimDisk::Operation::kSyncDir: return planted(Bug::kDirNotSynced) && path == dir();
    }
    return false;
  };
}

Node::~Node() {
  disk_.kill_process();
  safekeeper_.reset();
}

std::shared_ptr<Timeline> Node::timeline() {
  if (!safekeeper_) return nullptr;
  try {
    const auto found = safekeeper_->timeline(World::timeline_id());  // Runs recovery if needed.
    return found ? *found : nullptr;
  } catch (const PowerCut&) {
    on_power_cut();
    return nullptr;
  }
}

std::shared_ptr<Timeline> Node::restored_timeline() {
  const auto is_evicted = [&] {
    const auto local = timeline();
    return local && local->view().local_start_lsn > World::start_of(world_) &&
           !local->wal().is_local(local->view().flush_lsn);
  };
  if (!world_.oracle.horizon().lsn.is_valid()) return timeline();
  if (is_evicted()) run_checked([&] { (void)timeline()->wal().ensure_open(); });
  return is_evicted() ? nullptr : timeline();
}

bool Node::is_busy() { return world_.is_slow(id_) && !world_.random.one_in(8); }

template <typename Work>
void Node::run_checked(Work work) {
  if (!safekeeper_) return;
  try {
    work();
    check_reported();
    pending_truncation_.reset();
  } catch (const PowerCut&) {
    on_power_cut();
  }
}

void Node::on_power_cut() {
  world_.trace("node {} lost power during an operation", id_);
  ++world_.stats.crashes;
  safekeeper_.reset();
  pending_acks_.clear();
}

void Node::power_off() {
  if (!safekeeper_) return;
  world_.trace("node {} loses power", id_);
  ++world_.stats.crashes;
  disk_.cut_power();
  safekeeper_.reset();
  pending_acks_.clear();
}

void Node::kill() {
  if (!safekeeper_) return;
  world_.trace("node {} is killed", id_);
  ++world_.stats.crashes;
  disk_.kill_process();
  safekeeper_.reset();
  pending_acks_.clear();
}

void Node::stop() {
  if (!safekeeper_) return;
  world_.trace("node {} stops", id_);
  disk_.stop_throwing();
  safekeeper_.reset();
  disk_.kill_process();
  pending_acks_.clear();
}

void Node::start() {
  if (safekeeper_) return;
  ++run_number_;
  try {
    Environment environment{.disk = disk_.mount(),
                            .time = &world_.time,
                            .store = world_.store,
                            .read_peer_wal = {},
                            .read_peer_history = {}};
    environment.read_peer_wal = [this](const auto& request, const auto& consume) {
      return read_from_peer(request, consume);
    };
    environment.read_peer_history = [this](const HostPort& peer, const TenantTimelineId&, Lsn) {
      return read_history(peer);
    };
    if (world_.has_tokens()) environment.term_step = wire::kTermMax;
    auto opened = Safekeeper::open({.id = id_, .datadir = World::kDatadir, .broker = {}, .environment = environment});
    if (!opened && opened.error().code == ErrorCode::kNoSpace) return;  // A later start retries.
    if (!opened)
      return world_.oracle.report_violation(fmt::format("node {} could not start: {}", id_, opened.error().message));
    safekeeper_ = std::move(*opened);
    const auto found = safekeeper_->timeline(World::timeline_id());
    check_recovered(found ? Status() : fail(found.error()));
    check_reported();
    pending_truncation_.reset();
  } catch (const PowerCut&) {
    on_power_cut();
  }
}

void Node::create(const ControlFile& initial) {
  run_checked([&] {
    const Status created = safekeeper_->create_timeline(initial);
    world_.trace("node {} creates the timeline: {}", id_, created ? "done" : created.error().message);
    created_ = created_ || created.has_value();
  });
}

void Node::lose_disk() {
  world_.trace("node {} loses its disk", id_);
  ++world_.stats.lost_disks;
  disk_.lose_everything();
  safekeeper_.reset();
  pending_acks_.clear();
  lost_ = has_blank_disk_ = true;
  damaged_ = false;
  // The tombstone file of a deleted timeline is lost with the disk, so the node may get the timeline again as a new
  // member.
  deleted_ = false;
}

// -- the checkers -----------------------------------------------------------------------------------------------------

void Node::check_recovered(const Status& opened) {
  if (!opened) {
    world_.trace("node {} started: {}", id_, opened.error().message);
    const bool may_be_missing = !created_ || may_be_deleted_ || lost_;
    if (opened.error().code == ErrorCode::kNotFound ? may_be_missing : damaged_) return;
    return world_.oracle.report_violation(
        fmt::format("node {} could not load an undamaged timeline: {}", id_, opened.error().message));
  }
  const TimelineView view = timeline()->view();
  world_.trace("node {} started: generation {}, term {}, log term {}, flush {}, commit {}, history {}", id_,
               view.membership.generation, view.term, view.log_term, to_string(view.flush_lsn),
               to_string(view.commit_lsn), to_string(view.history));
  if (deleted_) return world_.oracle.report_violation(fmt::format("node {} loaded a timeline that was deleted", id_));
  if (damaged_) return world_.oracle.report_violation(fmt::format("node {} opens a damaged timeline", id_));
  if (planted(Bug::kRejoinsAfterDiskLoss) && lost_) lost_ = false;
  if (!created_ || planted(Bug::kRejoinsAfterDiskLoss)) return;
  if (has_blank_disk_) {
    // This node lost its disk, and the power failed while the timeline was being recreated on it as a new member. The
    // checks below compare with its state on the lost disk, so they do not apply. Instead the node must still be in the
    // filling state, which keeps it out of every quorum.
    if (!view.filling)
      world_.oracle.report_violation(
          fmt::format("node {} lost its disk, but counts toward the quorum without fetching the WAL", id_));
    return;
  }
  const bool keeps_wal =
      std::pair(view.log_term, view.flush_lsn) >= std::pair(last_reported_.log_term, last_reported_.flush_lsn) ||
      (pending_truncation_ && view.flush_lsn >= *pending_truncation_);
  if (view.term < last_reported_.term || view.membership.generation < last_reported_.membership.generation ||
      !keeps_wal) {
    world_.oracle.report_violation(fmt::format(
        "node {} lost durable state: it had reported generation {}, term {}, log term {}, flush {}, and now has {}, {}, {}, {}",
        id_, last_reported_.membership.generation, last_reported_.term, last_reported_.log_term,
        to_string(last_reported_.flush_lsn), view.membership.generation, view.term, view.log_term,
        to_string(view.flush_lsn)));
  }
  world_.oracle.check_log(fmt::format("node {}", id_), view.log_term, wal(view.flush_lsn));
  check_served(*timeline());
}

// Reads the WAL that has passed its retention period from this node. The read may fail, but if it succeeds, it must
// return the committed bytes.
void Node::check_served(Timeline& timeline) {
  const Lsn start = World::start_of(world_), first_retained_lsn = world_.oracle.horizon().retained_from_lsn();
  if (!first_retained_lsn.is_valid() || timeline.view().commit_lsn < first_retained_lsn) return;
  Bytes bytes(first_retained_lsn - start);
  if (safekeeper::TimelineReader(timeline).read(start, bytes))
    world_.oracle.check_read(fmt::format("a standby of node {}", id_), start, bytes);
}

void Node::check_reported() {
  const auto local = timeline();
  if (!local) return;
  TimelineView view = local->view();
  if (view.local_start_lsn > std::max(last_reported_.flush_lsn, view.start_lsn)) {
    ++world_.stats.skips;
    world_.trace("node {} skipped expired WAL: flush {}, history {}", id_, to_string(view.flush_lsn),
                 to_string(view.history));
    world_.oracle.check_log(fmt::format("node {}", id_), view.log_term, wal(view.flush_lsn));
  }
  if (view.commit_lsn > last_reported_.commit_lsn || !created_) {
    world_.oracle.on_committed(fmt::format("node {}", id_), view.log_term, view.commit_lsn,
                               /*may_come_from_skip=*/world_.stats.skips > 0);
  }
  world_.oracle.check_membership(fmt::format("node {}", id_), view.membership);
  const auto first_term = [](const TermHistory& history) { return history.empty() ? 0 : history.front().term; };
  if (first_term(last_reported_.history) != 0 && first_term(view.history) > first_term(last_reported_.history))
    ++world_.stats.history_trims;
  last_reported_ = std::move(view);
  has_blank_disk_ = false;
}

Bytes Node::wal(Lsn end) const {
  Bytes bytes;
  if (world_.oracle.horizon().lsn.is_valid()) {
    const auto control =
        safekeeper::decode_control_file(disk_.peek(control_path(), 0, disk_.size_of(control_path()).value_or(0)));
    if (!control) return bytes;
    const ByteView expired = world_.oracle.committed_wal().first(control->local_start_lsn - World::start_of(world_));
    bytes.assign(expired.begin(), expired.end());
    if (!control->partial_object.empty()) {
      const Bytes head = disk_.peek(dir() + "/" + control->partial_object, 0, pg::wal_segment_offset(end));
      bytes.insert(bytes.end(), head.begin(), head.end());
    }
  }
  for (Lsn at = World::start_of(world_) + bytes.size(); at < end;) {
    const uint32_t offset = pg::wal_segment_offset(at);
    const size_t size = std::min<uint64_t>(end - at, pg::kWalSegmentSize - offset);
    const Bytes part = disk_.peek(safekeeper::segment_path(dir(), pg::wal_segment_number(at)).string(), offset, size);
    bytes.insert(bytes.end(), part.begin(), part.end());
    bytes.resize(bytes.size() + size - part.size());
    at = at + size;
  }
  return bytes;
}

void Node::expect_truncation(const TermHistory& next) {
  const auto local = timeline();
  if (!local) return;
  const TimelineView view = local->view();
  pending_truncation_ = fork_point(view.history, view.flush_lsn, next).value_or(view.commit_lsn);
  if (*pending_truncation_ >= view.flush_lsn) return;
  ++world_.stats.truncations;
  world_.inject_fault_into_truncation(disk_);
}

// -- damage -----------------------------------------------------------------------------------------------------------

bool Node::damage() {
  if (safekeeper_ || lost_ || !created_ || deleted_) return false;
  const auto size = disk_.size_of(control_path());
  if (!size) return false;
  const auto control = safekeeper::decode_control_file(disk_.peek(control_path(), 0, *size));
  if (!control) return false;
  const auto flip = [&](const std::string& path, uint64_t offset) {
    world_.trace("node {}: a bit flips in {} at {}", id_, path, offset);
    disk_.flip_bit(path, offset, static_cast<int>(world_.random.below(8)));
    damaged_ = lost_ = true;
    return true;
  };
  if (world_.random.chance(30)) return flip(control_path(), world_.random.below(*size));
  // Pick a record that recovery reads and that is known to be synced.
  if (control->clean_close) return false;
  const Bytes all = wal(control->flushed_lsn);
  const Lsn start = World::start_of(world_);
  pg::WalStreamDecoder decoder(control->verify_lsn);
  decoder.feed(ByteView(all).subspan(control->verify_lsn - start));
  std::vector<std::pair<Lsn, size_t>> records;
  for (auto record = decoder.next(); record && *record; record = decoder.next()) {
    records.push_back({(*record)->start_lsn, (*record)->bytes.size()});
  }
  if (records.empty()) return false;
  const auto [at, length] = records[world_.random.below(records.size())];
  const size_t in_page = pg::kWalPageSize - pg::wal_page_offset(at);
  const Lsn place = at + world_.random.below(std::min(length, in_page));
  return flip(safekeeper::segment_path(dir(), pg::wal_segment_number(place)).string(), pg::wal_segment_offset(place));
}

// -- messages ---------------------------------------------------------------------------------------------------------

void Node::reply(int to, const wire::AcceptorMessage& message) {
  world_.network.send(static_cast<int>(id_), to, [this, to, bytes = wire::encode(message)] {
    if (Compute* compute = world_.compute(to)) compute->receive(*this, bytes);
  });
}

void Node::check_refusal_is_allowed(std::optional<uint64_t> offered_term, const Error& error) {
  // The refusal is legitimate if this node has an outdated membership. It may have been replaced while offline, and the
  // other members may since have trimmed all of its terms from their term histories.
  if (world_.newest_membership()->generation > last_reported_.membership.generation) return;
  // The refusal is also legitimate if this node has skipped expired WAL, or has learned its commit_lsn from a peer that
  // did. It then knows of a commit in a term that it never promised, so a proposer of an older term may still offer it
  // a log that lacks that commit.
  if (offered_term && world_.stats.skips > 0 && last_reported_.commit_lsn <= world_.oracle.horizon().lsn &&
      world_.oracle.lacks_committed_wal(*offered_term, last_reported_.commit_lsn))
    return;
  world_.oracle.report_violation(fmt::format("node {} refused a valid message: {}", id_, error.message));
}

void Node::refuse(int to, const Error& error) {
  const auto local = timeline();
  if (!local) return;
  const TimelineView view = local->view();
  world_.trace("node {} refuses {}: {}", id_, to, error.message);
  if (error.code == ErrorCode::kNoSpace) ++world_.stats.full_disks;
  reply(to, wire::Refusal{.generation = view.membership.generation,
                          .term = view.term,
                          .code = error.code,
                          .text = error.message,
                          .membership = view.membership});
}

struct Node::PushHandler {
  Node& node;
  Timeline& timeline;
  const int from;

  Status operator()(const wire::Greeting& greeting) const {
    HELIUM_ASSIGN(auto response, timeline.acceptor().on_greeting(greeting));
    node.reply(from, std::move(response));
    return {};
  }
  // Simulates MembershipInquiry: returns the newest membership among the reachable peers.
  wire::Membership query_peers(const wire::Membership& claimed) const {
    wire::Membership latest = timeline.view().membership;
    for (const wire::Membership& known : {claimed, latest}) {
      for (const wire::Member& member : wire::all_members(known)) {
        const auto peer = node.world_.node(member.id)->timeline();
        if (!peer || !node.world_.network.connected(static_cast<int>(node.id_), static_cast<int>(member.id))) continue;
        if (peer->current_generation() > latest.generation) latest = peer->view().membership;
      }
    }
    return latest;
  }
  Status operator()(const wire::MembershipUpdate& message) const {
    const wire::Membership later = node.world_.has_tokens() ? query_peers(message.membership) : message.membership;
    HELIUM_ASSIGN(const auto response, timeline.acceptor().accept({.membership = later, .changer = {}}));
    node.reply(from, wire::MembershipUpdateReply{
                         .term = response.term, .filling = response.filling, .membership = response.membership});
    return {};
  }
  Status operator()(const wire::VoteRequest& request) const {
    HELIUM_ASSIGN(const auto response, timeline.acceptor().on_vote_request(request));
    node.world_.trace("node {} {} term {} to {}: flush {}, history {}", node.id_,
                      response.granted ? "grants" : "refuses", request.term, from, to_string(response.flush_lsn),
                      to_string(response.history));
    if (response.granted) {
      const uint64_t log_term = log_term_at(response.history, response.flush_lsn);
      Bytes log = node.wal(response.flush_lsn);
      node.world_.oracle.check_log(fmt::format("node {}", node.id_), log_term, log);
      node.world_.record_vote(node.id_, request, log_term, std::move(log));
    }
    node.reply(from, response);
    return {};
  }
  Status operator()(const wire::Elected& message) const {
    node.expect_truncation(message.history);
    HELIUM_ASSIGN(const auto response, timeline.acceptor().on_elected(message));
    node.reply(from, response);
    return {};
  }
  Status operator()(const wire::Append& append) const {
    HELIUM_TRY(timeline.acceptor().append(append));
    if (append.reply_requested) node.pending_acks_.insert(from);
    return {};
  }
};

void Node::on_push(int from, const Bytes& message) {
  run_checked([&] {
    const auto local = timeline();
    if (!local) return;
    const auto decoded = wire::decode_proposer_message(message);
    CHECK(decoded.has_value());
    Status done = wire::check_owned(world_.terms_of(from), *decoded);
    if (done) done = std::visit(PushHandler{*this, *local, from}, *decoded);
    if (done) return;
    if (done.error().code == ErrorCode::kCorrupt) {
      const auto* elected = std::get_if<wire::Elected>(&*decoded);
      check_refusal_is_allowed(elected != nullptr ? std::optional(elected->term) : std::nullopt, done.error());
    }
    refuse(from, done.error());
  });
}

void Node::flush() {
  run_checked([&] {
    const auto local = timeline();
    if (!local) return;
    const wire::AppendReply response = local->acceptor().flush();
    for (const int to : std::exchange(pending_acks_, {})) reply(to, response);
  });
}

std::optional<safekeeper::MemberProgress> Node::progress() {
  const auto local = timeline();
  if (!local) return std::nullopt;
  const TimelineView view = local->view();
  return safekeeper::MemberProgress{.safekeeper_id = id_,
                                    .generation = view.membership.generation,
                                    .filling = view.filling,
                                    .term = view.term,
                                    .log_term = view.log_term,
                                    .flush_lsn = view.flush_lsn,
                                    .commit_lsn = view.commit_lsn};
}

void Node::on_peer(const safekeeper::MemberProgress& progress, Lsn remote_consistent_lsn) {
  run_checked([&] {
    const auto local = timeline();
    if (!local) return;
    local->on_peer_progress(progress);
    local->advance_remote_consistent_lsn(remote_consistent_lsn);
  });
}

void Node::housekeep() {
  run_checked([&] {
    const auto local = timeline();
    if (!local) return;
    local->wal().run_housekeeping();
    // Remove the expired WAL from the node's disk, as Offloader does in production.
    const Lsn first_retained_lsn = world_.oracle.horizon().retained_from_lsn();
    if (!first_retained_lsn.is_valid() || local->view().commit_lsn < first_retained_lsn) return;
    local->advance_backup_lsn(first_retained_lsn);
    (void)local->evictor().trim(first_retained_lsn);
  });
}

void Node::catch_up(Node& peer) {
  run_checked([&] {
    const auto local = timeline();
    const auto remote = peer.timeline();
    if (!local || !remote) return;
    const TimelineView view = remote->view();
    expect_truncation(view.history);
    const Status done =
        local->acceptor().catch_up({"node", static_cast<uint16_t>(peer.id())}, view.membership.generation,
                                   view.log_term, view.history, view.flush_lsn);
    record_catch_up(peer.id(), view.log_term, done);
  });
}

// Fetches missed WAL from the most advanced peer, as PeerFollower does in production.
void Node::follow() {
  run_checked([&] {
    const auto local = timeline();
    const auto donor = local ? local->choose_donor() : std::nullopt;
    if (!donor) return;
    if (const Node* peer = world_.node(donor->safekeeper_id)) expect_truncation(peer->last_reported().history);
    const Status done = local->acceptor().catch_up_with(*donor, {"node", static_cast<uint16_t>(donor->safekeeper_id)});
    record_catch_up(donor->safekeeper_id, donor->log_term, done);
  });
}

void Node::record_catch_up(uint64_t donor, uint64_t log_term, const Status& done) {
  world_.trace("node {} catches up from {}: {}", id_, donor, done ? "done" : done.error().message);
  if (done)
    ++world_.stats.catch_ups;
  else if (done.error().code == ErrorCode::kCorrupt)
    check_refusal_is_allowed(log_term, done.error());
}

Result<TermHistory> Node::read_history(const HostPort& from) {
  Node* peer = world_.node(from.port);
  const auto remote = peer != nullptr ? peer->timeline() : nullptr;
  const int self = static_cast<int>(id_), other = static_cast<int>(from.port);
  if (!remote || !world_.network.connected(self, other) || !world_.network.connected(other, self)) {
    return fail(ErrorCode::kUnavailable, "connection refused");
  }
  return remote->view().committed_history;
}

Status Node::read_from_peer(const Environment::PeerWalRequest& request, const Environment::WalConsumer& consume) {
  Node* peer = world_.node(request.peer.port);
  const auto remote = peer != nullptr ? peer->restored_timeline() : nullptr;
  const int from = static_cast<int>(id_), to = static_cast<int>(request.peer.port);
  if (!remote || !world_.network.connected(from, to) || !world_.network.connected(to, from)) {
    return fail(ErrorCode::kUnavailable, "connection refused");
  }
  return safekeeper::read_uncommitted(*remote, request.term, request.start, request.end,
                                      [&](Lsn at, ByteView wal) -> Status {
                                        if (world_.has_faults() && world_.random.one_in(10)) {
                                          HELIUM_TRY(consume(at, wal.first(world_.random.below(wal.size() + 1))));
                                          return fail(ErrorCode::kClosed, "the connection broke");
                                        }
                                        return consume(at, wal);
                                      });
}

// -- membership -------------------------------------------------------------------------------------------------------

Result<wire::MembershipReply> Node::apply_change(Timeline& timeline,
                                                 const walclient::MembershipChange::Message& message) {
  using Change = walclient::MembershipChange;
  if (const auto* prepare = std::get_if<wire::PrepareRequest>(&message)) return timeline.acceptor().prepare(*prepare);
  if (const auto* accept = std::get_if<wire::AcceptRequest>(&message)) return timeline.acceptor().accept(*accept);
  if (const auto* create = std::get_if<Change::Create>(&message)) return timeline.acceptor().accept(create->request);
  if (const auto* fill = std::get_if<wire::FillRequest>(&message)) return timeline.acceptor().fill(*fill);
  if (const auto* catch_up_request = std::get_if<Change::CatchUp>(&message)) {
    expect_truncation(catch_up_request->history);
    HELIUM_TRY(timeline.acceptor().catch_up({"node", static_cast<uint16_t>(catch_up_request->donor.id)},
                                            catch_up_request->generation, catch_up_request->log_term,
                                            catch_up_request->history, catch_up_request->upto_lsn));
  }
  return timeline.acceptor().membership();
}

void Node::on_change(const walclient::MembershipChange::Message& message,
                     const std::function<void(Response)>& respond) {
  using Change = walclient::MembershipChange;
  run_checked([&] {
    if (const auto* create = std::get_if<Change::Create>(&message)) {
      ControlFile initial = world_.initial_control(id_);
      initial.acceptor.membership = create->request.membership;
      initial.acceptor.promised_generation = create->request.membership.generation;
      initial.acceptor.changer = create->request.changer;
      initial.acceptor.filling = !planted(Bug::kNewMemberVotesEmpty);
      if (const Status created = safekeeper_->create_timeline(initial); !created) {
        return world_.trace("node {} could not create the timeline: {}", id_, created.error().message);
      }
      created_ = true;
    }
    if (const auto* deletion = std::get_if<Change::Delete>(&message)) {
      may_be_deleted_ |= last_reported().membership.generation <= deletion->generation;
      const Status done = safekeeper_->leave_timeline(World::timeline_id(), deletion->generation);
      if (!done && done.error().code != ErrorCode::kNotFound) return;
      world_.trace("node {} deletes the timeline", id_);
      deleted_ = deleted_ || done.has_value();
      return respond([id = id_](Change& changer) { changer.on_deleted(id); });
    }
    const auto found = safekeeper_->timeline(World::timeline_id());
    if (!found) {
      if (found.error().code == ErrorCode::kNotFound) respond([id = id_](Change& changer) { changer.on_missing(id); });
      return;
    }
    const auto done = apply_change(**found, message);
    if (!done) return world_.trace("node {} could not apply a membership request: {}", id_, done.error().message);
    check_reported();
    respond([id = id_, reply = *done](Change& changer) { changer.on_reply(id, reply); });
  });
}

}  // namespace helium::sim
