// Sends WAL to safekeepers. The event loop sends it from the proposer's in-memory buffer, at once or in batches
// (flush_latency.h), along with commit_lsn updates and heartbeats. If a lagging safekeeper needs WAL that is no longer
// in the buffer, the thread dedicated to that safekeeper relays the WAL from another one, called the donor.

#include <algorithm>

#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "common/walclient/wal_proposer_impl.h"
#include "common/wire/quorum.h"

namespace helium::walclient {
namespace {

constexpr Timeout kDonorRetry{100};
constexpr size_t kSendBytes = 512 * 1024;
constexpr size_t kBatchBytes = 256 * 1024;  // A batch this large is sent at once, even if no commit waits for it.
constexpr int kBatchesPerIteration = 4;     // Keeps a member that is catching up from delaying commits for long.
static_assert(kSendBytes <= wire::kMaxAppendBytes);

Status send_append(PgSocket& socket, const wire::Append& append) {
  return socket.send_copy_data({wire::encode_append_header(append), append.wal});
}

}  // namespace

// Returns true if the event loop may send to this safekeeper now. Among other things, the connection must have been set
// up in the proposer's current term, and the proposer must have won the election for that term.
bool WalProposer::Impl::may_send(const Peer& peer) const {
  return peer.in_loop && !peer.relaying && peer.unsent.empty() && !stopping && !fenced &&
         core.election() == Proposer::Election::kWon && core.term() == peer.term;
}

// Returns true if this safekeeper is sent new WAL at once, and false if it gets delayed batches. Batches suffice if a
// commit need not wait for it, because a majority of the members each flush faster or have already been sent all WAL.
// During a membership change all safekeepers get WAL at once, because a quorum is then not a simple count.
bool WalProposer::Impl::is_prompt(const Peer& peer, Clock::time_point now) const {
  const wire::Membership& membership = *core.newest();
  if (membership.is_joint() || membership.generation != core.oldest_generation() || !peer.counts) return true;
  const auto rank = [&](const Peer& each) { return std::pair(each.flush_latency.latency(now), each.safekeeper.id); };
  const auto before = std::ranges::count_if(peers, [&](const std::unique_ptr<Peer>& other) REQUIRES(mutex_) {
    return other->counts && may_send(*other) && (other->next == buffer.end() || rank(*other) < rank(peer));
  });
  return static_cast<size_t>(before) < majority(membership.members.size());
}

WalProposer::Impl::Clock::time_point WalProposer::Impl::due_at(const Peer& peer, Clock::time_point now) const {
  const bool has_wal = peer.next < buffer.end();
  const bool is_awaited = has_wal && core.commit_lsn() < buffer.end() && is_prompt(peer, now);
  if (is_awaited || (has_wal && buffer.end() - peer.next >= kBatchBytes)) return now;
  if (!has_wal && core.commit_lsn() <= peer.commit_sent) return peer.heartbeat_due;
  // A starting compute waits for the first commit_lsn, so send that at once.
  return peer.commit_sent.is_valid() ? peer.sent_at + kSendInterval : now;
}

WalProposer::Impl::Clock::time_point WalProposer::Impl::send_due(Clock::time_point now) {
  auto next = now + kHeartbeatInterval;
  // Decide for all peers before sending. Otherwise a slow peer whose batch was just sent would count toward the
  // majority in is_prompt(), and a fast peer would not get the WAL at once.
  for (const auto& peer : peers) peer->is_due = may_send(*peer) && due_at(*peer, now) <= now;
  for (const auto& peer : peers) {
    for (int pieces = 0; peer->is_due && pieces < kBatchesPerIteration; ++pieces) {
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
    if (!peer.requested_at) peer.requested_at = now;
    return thread_wakeup.notify_all();
  }
  const ByteView wal = buffer.piece(peer.next, kSendBytes);
  const wire::Append append{.generation = peer.generation,
                            .term = peer.term,
                            .reply_requested = !wal.empty() || now >= peer.heartbeat_due,
                            .start_lsn = peer.next,
                            .commit_lsn = core.commit_lsn(),
                            .wal = wal};
  Result<Bytes> unsent = peer.socket->send_copy_data_now(wire::encode_append_header(append), wal);
  peer.sent_at = now;
  peer.next = peer.next + wal.size();
  peer.commit_sent = append.commit_lsn;
  if (append.reply_requested && !peer.requested_at) peer.requested_at = now;
  if (append.reply_requested) peer.heartbeat_due = now + kHeartbeatInterval;
  if (!wal.empty()) peer.flush_latency.on_sent(peer.next, now);
  if (!unsent) return peer.socket->shutdown();  // The event loop then reads from the socket and reports the error.
  peer.unsent = std::move(*unsent);
  if (!peer.unsent.empty()) update_epoll_events(peer);
}

void WalProposer::Impl::send_unsent(Peer& peer) {
  if (!peer.in_loop || peer.unsent.empty()) return;
  const Result<size_t> sent = peer.socket->channel().send_nonblocking({peer.unsent});
  if (!sent) return peer.socket->shutdown();
  peer.unsent.erase(peer.unsent.begin(), peer.unsent.begin() + static_cast<ptrdiff_t>(*sent));
  if (peer.unsent.empty()) update_epoll_events(peer);
}

// Picks another safekeeper that has WAL up to `upto`, round robin and preferring connected ones. Returns null if there
// is none.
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
  return &donors[next_donor_index++ % donors.size()]->safekeeper;
}

// Copies WAL that is no longer in the proposer's buffer from another safekeeper (the donor) to `peer`, starting at
// `from`. Returns the LSN up to which it was sent. Clang's thread safety analysis is off because it cannot track
// `lock`, which this function releases during the transfer.
Result<Lsn> WalProposer::Impl::relay(Peer& peer, PgSocket& socket, Lsn from, MutexLock& lock)
    NO_THREAD_SAFETY_ANALYSIS {
  const Lsn upto = buffer.start();
  const uint64_t term = core.term();
  const uint32_t generation = peer.generation;
  const Safekeeper* donor = choose_donor(peer, upto);
  if (donor == nullptr) {
    changed.wait_for(lock, kDonorRetry, [&]() REQUIRES(mutex_) { return stopping || fenced; });
    return from;
  }
  lock.unlock();
  log::info("relaying WAL from a donor to a lagging safekeeper",
            {{"safekeeper", peer.safekeeper.id}, {"from", from}, {"upto", upto}, {"donor", donor->id}});
  Status sent;
  Lsn reached = from;
  const Status read_status = read_wal(
      donor->address, options.timeline, term, from, upto, kResponseTimeout,
      [&](Lsn start, ByteView wal) {
        while (sent && !wal.empty()) {
          const ByteView part = wal.first(std::min(wal.size(), wire::kMaxAppendBytes));
          sent = send_append(socket, {.generation = generation,
                                      .term = term,
                                      .reply_requested = true,
                                      .start_lsn = start,
                                      .commit_lsn = Lsn(),
                                      .wal = part});
          start = start + part.size();
          wal = wal.subspan(part.size());
          reached = start;
        }
        return sent;
      },
      options.token);
  // The donor no longer has the requested WAL, possibly because that WAL has expired (was deleted as too old). Send the
  // lagging safekeeper an empty append that starts after the missing range. That safekeeper then checks whether the
  // range has expired, skips the expired WAL and ends the connection.
  if (sent && !read_status && read_status.error().code == ErrorCode::kLsnTooOld) {
    sent = send_append(socket, {.generation = generation,
                                .term = term,
                                .reply_requested = true,
                                .start_lsn = upto,
                                .commit_lsn = Lsn(),
                                .wal = {}});
  }
  lock.lock();
  if (!sent) return fail(sent.error());
  if (!read_status) {
    log::info("could not read WAL from a donor; trying another one",
              {{"donor", donor->id}, {"error", read_status.error()}});
    changed.wait_for(lock, kDonorRetry, [&]() REQUIRES(mutex_) { return stopping || fenced; });
  }
  return reached;
}

}  // namespace helium::walclient
