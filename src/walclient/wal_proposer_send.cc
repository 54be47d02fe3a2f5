// WAL out to safekeepers: from the buffer by the loop, at once or in pieces (pace.h), with news of commits and heartbeats; from a
// donor by the peer's own thread, if it has left the buffer.

#include <algorithm>

#include "base/log.h"
#include "walclient/wal_proposer_impl.h"
#include "wire/quorum.h"

namespace helium::walclient {
namespace {

constexpr Timeout kDonorRetry{100};
constexpr size_t kSendBytes = 512 * 1024;
constexpr size_t kPieceBytes = 256 * 1024;  // worth a sync of its own, though nobody waits for it
constexpr int kPiecesPerTurn = 4;           // who catches up delays no commit for long
static_assert(kSendBytes <= wire::kMaxAppendBytes);

Status send_append(PgSocket& socket, const wire::Append& append) {
  return socket.send_copy_data({wire::encode_append_header(append), append.wal});
}

}  // namespace

// A term that is given up has nothing to say any more.
bool WalProposer::Impl::may_send(const Peer& peer) const {
  return peer.in_loop && !peer.relaying && peer.unsent.empty() && !stopping && !fenced &&
         core.election() == Proposer::Election::kWon && core.term() == peer.term;
}

// Unless a majority has been sent all, or is quicker. All are prompt while the members change: then a quorum is more than a count.
bool WalProposer::Impl::is_prompt(const Peer& peer, Clock::time_point now) const {
  const wire::Membership& membership = *core.newest();
  if (membership.is_joint() || membership.generation != core.oldest_generation() || !peer.counts) return true;
  const auto rank = [&](const Peer& each) { return std::pair(each.pace.latency(now), each.safekeeper.id); };
  const auto before = std::ranges::count_if(peers, [&](const auto& other) {
    return other->counts && may_send(*other) && (other->next == buffer.end() || rank(*other) < rank(peer));
  });
  return static_cast<size_t>(before) < majority(membership.members.size());
}

WalProposer::Impl::Clock::time_point WalProposer::Impl::due_at(const Peer& peer, Clock::time_point now) const {
  const bool has_wal = peer.next < buffer.end();
  const bool is_awaited = has_wal && core.commit_lsn() < buffer.end() && is_prompt(peer, now);
  if (is_awaited || (has_wal && buffer.end() - peer.next >= kPieceBytes)) return now;
  if (!has_wal && core.commit_lsn() <= peer.commit_sent) return peer.heartbeat_due;
  return peer.commit_sent.is_valid() ? peer.sent_at + kSendInterval : now;  // a start waits for the first news
}

WalProposer::Impl::Clock::time_point WalProposer::Impl::send_due(Clock::time_point now) {
  auto next = now + kHeartbeatInterval;
  // All are judged before any is served: what leaves because its interval is over takes no prompt member's place.
  for (const auto& peer : peers) peer->is_due = may_send(*peer) && due_at(*peer, now) <= now;
  for (const auto& peer : peers) {
    for (int pieces = 0; peer->is_due && pieces < kPiecesPerTurn; ++pieces) {
      send_next(*peer, now);
      peer->is_due = may_send(*peer) && peer->next < buffer.end();
    }
  }
  for (const auto& peer : peers) {
    if (may_send(*peer)) next = std::min(next, due_at(*peer, now));
  }
  return next;
}

void WalProposer::Impl::send_next(Peer& peer, Clock::time_point now) {
  if (peer.next < buffer.start()) {
    peer.relaying = true;
    if (!peer.asked_at) peer.asked_at = now;
    return for_threads.notify_all();
  }
  const ByteView wal = buffer.piece(peer.next, kSendBytes);
  const wire::Append append{.generation = peer.generation,
                            .term = peer.term,
                            .wants_reply = !wal.empty() || now >= peer.heartbeat_due,
                            .start_lsn = peer.next,
                            .commit_lsn = core.commit_lsn(),
                            .wal = wal};
  Result<Bytes> unsent = peer.socket->send_copy_data_now(wire::encode_append_header(append), wal);
  peer.sent_at = now;
  peer.next = peer.next + wal.size();
  peer.commit_sent = append.commit_lsn;
  if (append.wants_reply && !peer.asked_at) peer.asked_at = now;
  if (append.wants_reply) peer.heartbeat_due = now + kHeartbeatInterval;
  if (!wal.empty()) peer.pace.on_sent(peer.next, now);
  if (!unsent) return peer.socket->shutdown();  // the loop reads why
  peer.unsent = std::move(*unsent);
  if (!peer.unsent.empty()) watch_for_room(peer);
}

void WalProposer::Impl::send_rest(Peer& peer) {
  if (!peer.in_loop || peer.unsent.empty()) return;
  const Result<size_t> sent = send_now(peer.socket->fd(), {peer.unsent});
  if (!sent) return peer.socket->shutdown();
  peer.unsent.erase(peer.unsent.begin(), peer.unsent.begin() + static_cast<ptrdiff_t>(*sent));
  if (peer.unsent.empty()) watch_for_room(peer);
}

// Another one that has WAL up to there: one that is connected, if there is one, and not the same each time.
const Safekeeper* WalProposer::Impl::choose_donor(const Peer& peer, Lsn upto) {
  std::vector<const Peer*> donors;
  for (const uint64_t id : core.members_with(upto)) {
    const auto other = std::ranges::find(peers, id, [](const auto& p) { return p->safekeeper.id; });
    if (other != peers.end() && other->get() != &peer) donors.push_back(other->get());
  }
  if (donors.empty()) return nullptr;
  if (std::ranges::any_of(donors, &Peer::streaming)) {
    std::erase_if(donors, [](const Peer* donor) { return !donor->streaming; });
  }
  return &donors[donor_turn++ % donors.size()]->safekeeper;
}

// WAL that has left the buffer comes from a safekeeper that has it. Returns where this one is then.
Result<Lsn> WalProposer::Impl::relay(Peer& peer, PgSocket& socket, Lsn from, std::unique_lock<std::mutex>& lock) {
  const Lsn upto = buffer.start();
  const uint64_t term = core.term();
  const uint32_t generation = peer.generation;
  const Safekeeper* donor = choose_donor(peer, upto);
  if (donor == nullptr) {
    changed.wait_for(lock, kDonorRetry, [&] { return stopping || fenced; });
    return from;
  }
  lock.unlock();
  log::info("feeding a lagging safekeeper", {{"safekeeper", peer.safekeeper.id},
                                             {"from", from},
                                             {"upto", upto},
                                             {"donor", donor->id}});
  Status sent;
  Lsn reached = from;
  const Status got = read_wal(donor->address, options.timeline, term, from, upto, kAnswerTimeout, [&](Lsn start, ByteView wal) {
    while (sent && !wal.empty()) {
      const ByteView part = wal.first(std::min(wal.size(), wire::kMaxAppendBytes));
      sent = send_append(socket, {.generation = generation, .term = term, .wants_reply = true,
                                  .start_lsn = start, .commit_lsn = Lsn(), .wal = part});
      start = start + part.size();
      wal = wal.subspan(part.size());
      reached = start;
    }
    return sent;
  });
  // It has expired, perhaps. The gap makes the safekeeper look, skip that much, and end the connection.
  if (sent && !got && got.error().code == ErrorCode::kLsnTooOld) {
    sent = send_append(socket, {.generation = generation, .term = term, .wants_reply = true, .start_lsn = upto,
                                .commit_lsn = Lsn(), .wal = {}});
  }
  lock.lock();
  if (!sent) return fail(sent.error());
  if (!got) {
    log::info("a donor failed; trying another", {{"donor", donor->id}, {"error", got.error()}});
    changed.wait_for(lock, kDonorRetry, [&] { return stopping || fenced; });
  }
  return reached;
}

}  // namespace helium::walclient
