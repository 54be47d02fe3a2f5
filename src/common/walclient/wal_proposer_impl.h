// The internals of WalProposer. Only its implementation files and its test include this header.
//
//   wal_proposer.cc             the public interface: append, waiting for commits, fencing, stopping
//   wal_proposer_election.cc    the election, from the first greeting until the term's start is committed
//   wal_proposer_connection.cc  one safekeeper's connection: setup, handover to the event loop, reconnecting
//   wal_proposer_membership.cc  adding and removing connections when the membership changes
//   wal_proposer_loop.cc        the event loop and acknowledgements
//   wal_proposer_send.cc        sending WAL to one safekeeper, from the buffer or from a donor
//   wal_proposer_term_check.cc  confirming that the term is still the latest one
//
// mutex_ guards all mutable state. Each safekeeper has a Peer, whose thread connects, greets and requests the vote.
// That thread then sleeps while the event loop uses the socket, unless WAL must be fetched from a donor. The event loop
// never blocks on a single socket.

#pragma once

#include <chrono>
#include <memory>
#include <optional>
#include <thread>
#include <utility>
#include <variant>

#include "common/base/threads/mutex.h"
#include "common/walclient/flush_latency.h"
#include "common/walclient/pg_socket.h"
#include "common/walclient/proposer.h"
#include "common/walclient/wal_buffer.h"
#include "common/walclient/wal_proposer.h"
#include "common/wire/wal_commit.h"

namespace helium::walclient {

inline constexpr Timeout kConnectTimeout = std::chrono::seconds(2);
inline constexpr Timeout kResponseTimeout = std::chrono::seconds(10);  // Reconnect after this long without a response.
inline constexpr Timeout kHeartbeatInterval = std::chrono::seconds(1);

struct WalProposer::Impl {
  using Clock = std::chrono::steady_clock;

  // The state of one safekeeper. mutex_ guards all members except `safekeeper`, which is constant, and `thread`. The
  // peer's own thread is the only writer of `promised`, and may read it without the lock.
  struct Peer {
    Safekeeper safekeeper;
    std::thread thread;
    std::shared_ptr<PgSocket> socket;  // The current connection, if any.
    bool streaming = false;
    Lsn flush_lsn;
    std::optional<Error> last_error;  // Why there is no connection.
    uint32_t generation = 0;          // The membership generation used on this connection.
    uint32_t sent_generation = 0;     // The newest generation that was sent to this safekeeper.
    bool retry_now = false;           // The connection ended for a membership change, so reconnect without backoff.
    bool removed = false;  // True if the safekeeper is no longer a member, which makes this peer's thread exit.

    // The fields below are used while WAL is streamed to the safekeeper. `in_loop` is true while the event loop uses
    // the connection.
    bool in_loop = false;
    Error loop_exit_error;
    // True while the peer's own thread, and not the event loop, sends WAL that it fetches from another safekeeper.
    bool relaying = false;
    bool counts = false;  // The safekeeper's last response showed that it counts toward commits.
    bool is_due = false;  // A message is due in this loop iteration.
    FlushLatency flush_latency;
    Lsn next;  // The LSN of the next WAL byte to send to this safekeeper.
    Lsn commit_sent;
    Bytes unsent;  // The rest of a message that did not fit into the socket.
    Clock::time_point sent_at;
    // When the oldest request was sent that the safekeeper has not responded to yet.
    std::optional<Clock::time_point> requested_at;
    Clock::time_point heartbeat_due;
    uint64_t term = 0;      // The term of the last Elected message sent to this safekeeper.
    uint64_t promised = 0;  // The promised term that the safekeeper last reported on this connection.
    bool promised_later_term =
        // True if the safekeeper responded on the last connection, but has promised a later term than this proposer's.
        false;
    uint64_t warned_term = 0;          // The promised term that a warning was last logged for.
    uint64_t pending_term_check = 0;   // The number of the term check whose response is outstanding, or 0.
    uint64_t finished_term_check = 0;  // The number of the last term check that got a response on this connection.
  };

  explicit Impl(Options o)
      : options(std::move(o)), id(random_id<ProposerId>()), core(id, options.earlier), buffer(options.buffer_bytes) {
    for (const Safekeeper& safekeeper : options.safekeepers) add_peer(safekeeper);
  }

  Peer& add_peer(const Safekeeper& safekeeper) REQUIRES(mutex_) {
    peers.push_back(std::make_unique<Peer>());
    peers.back()->safekeeper = safekeeper;
    return *peers.back();
  }

  // -- election -----------------------------------------------------------------------------------------------------
  Result<WalProposer::Elected> elect(Timeout timeout);
  void start_peers() REQUIRES(mutex_);
  void start_vote() REQUIRES(mutex_);  // core.next_term() must have a value.
  // Returns true if each safekeeper has reported its term or is unreachable.
  bool all_greeted_or_failed() const REQUIRES(mutex_);
  // Waits until the term's start is committed. Returns nullopt if the election is lost first, for example because the
  // membership changed.
  std::optional<Result<WalProposer::Elected>> finish_election(MutexLock& lock, Clock::time_point deadline)
      REQUIRES(mutex_);
  std::optional<Error> permanent_error() const REQUIRES(mutex_);
  Error timeout_error() const REQUIRES(mutex_);
  std::string peer_error_text(const Peer& peer) const REQUIRES(mutex_);  // Empty if there is no error.
  Error fenced_error() const REQUIRES(mutex_);                           // core.fenced_by() must have a value.
  wire::Greeting make_greeting() const REQUIRES(mutex_);
  Result<wire::GreetingReply> greet(Peer& peer, PgSocket& socket);
  Status probe_log_term(Peer& peer, PgSocket& socket);
  Status vote(Peer& peer, PgSocket& socket);
  Status announce(Peer& peer, PgSocket& socket);
  Status raise_term_in_steps(Peer& peer, PgSocket& socket, wire::VoteRequest step);

  // -- one safekeeper's connection ----------------------------------------------------------------------------------
  void run_peer(Peer& peer);
  Status serve_connection(Peer& peer);
  Error stream(Peer& peer, PgSocket& socket);
  template <typename Reply>
  Result<Reply> receive(Peer& peer, PgSocket& socket, Timeout timeout);
  template <typename Reply>
  Result<Reply> decode_reply(Peer& peer, const PgSocket::Message& message) REQUIRES(mutex_);

  // -- the event loop ------------------------------------------------------------------------------------------------
  void start_loop() REQUIRES(mutex_);
  void wake_loop() REQUIRES(mutex_);
  void run_once(MutexLock& lock, Timeout max_wait) REQUIRES(mutex_);
  void wait_for_commits(MutexLock& lock, Timeout max_wait) REQUIRES(mutex_);  // May return early.
  void enter_loop(Peer& peer) REQUIRES(mutex_);
  void leave_loop(Peer& peer, Error error) REQUIRES(mutex_);
  void update_epoll_events(Peer& peer) REQUIRES(mutex_);
  void receive_acks(Peer& peer) REQUIRES(mutex_);
  Status on_ack(Peer& peer, const wire::AppendReply& ack) REQUIRES(mutex_);

  // -- the membership, as the safekeepers report it ------------------------------------------------------------------
  Status send_membership(Peer& peer, PgSocket& socket);
  void on_refusal(Peer& peer, const wire::Refusal& refusal) REQUIRES(mutex_);
  void follow_membership() REQUIRES(mutex_);  // Connects to new members and updates lagging ones.
  void drop_removed() REQUIRES(mutex_);

  // -- sending -------------------------------------------------------------------------------------------------------
  Clock::time_point send_due(Clock::time_point now) REQUIRES(mutex_);  // Returns when the next send is due.
  bool may_send(const Peer& peer) const REQUIRES(mutex_);
  bool is_prompt(const Peer& peer, Clock::time_point now) const REQUIRES(mutex_);
  Clock::time_point due_at(const Peer& peer, Clock::time_point now) const REQUIRES(mutex_);
  void send_next(Peer& peer, Clock::time_point now) REQUIRES(mutex_);
  void send_unsent(Peer& peer) REQUIRES(mutex_);
  const Safekeeper* choose_donor(const Peer& peer, Lsn upto) REQUIRES(mutex_);
  Result<Lsn> relay(Peer& peer, PgSocket& socket, Lsn from, MutexLock& lock) REQUIRES(mutex_);

  // -- term checks ---------------------------------------------------------------------------------------------------
  Status confirm_term(Timeout timeout);
  void send_term_checks(Clock::time_point now) REQUIRES(mutex_);
  // Returns false, and does nothing, if the message is not the response to a term check.
  bool take_term_reply(Peer& peer, const PgSocket::Message& message) REQUIRES(mutex_);

  // -- notifications -------------------------------------------------------------------------------------------------
  void check_fenced() REQUIRES(mutex_);
  void wake_all() REQUIRES(mutex_) {
    changed.notify_all();
    thread_wakeup.notify_all();
    wake_loop();
  }

  const Options options;
  const ProposerId id;

  mutable Mutex mutex_;
  CondVar changed;
  // Wakes loop_thread, and the peer threads that sleep while the event loop uses their connections. Commits do not
  // signal it.
  CondVar thread_wakeup;
  int commit_waiters GUARDED_BY(mutex_) = 0;  // Threads waiting on `changed` for a commit.
  Proposer core GUARDED_BY(mutex_);
  WalBuffer buffer GUARDED_BY(mutex_);
  std::vector<std::unique_ptr<Peer>> peers GUARDED_BY(mutex_);
  bool started GUARDED_BY(mutex_) = false;
  bool stopping GUARDED_BY(mutex_) = false;
  bool fenced GUARDED_BY(mutex_) = false;
  size_t next_donor_index GUARDED_BY(mutex_) = 0;
  bool is_requesting_votes GUARDED_BY(mutex_) = false;  // True while votes are being requested for core's term.
  // A Peer has been created for every member of the membership generations up to this one.
  uint32_t followed_generation GUARDED_BY(mutex_) = 0;
  // The Peers of safekeepers that are not members of this generation or of any later one have been removed.
  uint32_t dropped_generation GUARDED_BY(mutex_) = 0;
  uint64_t system_id GUARDED_BY(mutex_) = 0;
  Lsn timeline_start GUARDED_BY(mutex_);
  uint64_t term_check GUARDED_BY(mutex_) = 0;  // The number of calls of confirm_term() so far.
  // While confirm_term() waits, this has the safekeepers that have confirmed the term, by membership generation.
  std::optional<std::map<uint32_t, std::set<uint64_t>>> term_confirmations GUARDED_BY(mutex_);
  std::thread fence_thread;

  Fd epoll, wakeup_fd;  // start_loop() sets them before any thread uses them.
  std::thread loop_thread;
  // The thread that runs the event loop through a WalProposer::Loop, if any. loop_thread sleeps while there is one.
  std::thread::id loop_owner GUARDED_BY(mutex_);
  bool loop_thread_active GUARDED_BY(mutex_) = false;  // True while loop_thread is still running the loop.
  bool loop_sleeps GUARDED_BY(mutex_) = false;
  uint64_t loop_iterations GUARDED_BY(mutex_) = 0;

  Mutex stop_mutex;  // Serializes stop(), so that every caller waits for the threads.
};

template <typename Reply>
Result<Reply> WalProposer::Impl::receive(Peer& peer, PgSocket& socket, Timeout timeout) {
  HELIUM_ASSIGN(const auto message, socket.receive(timeout));
  if (!message) return fail(ErrorCode::kTimeout, "timed out waiting for the safekeeper's response");
  const MutexLock lock(mutex_);
  return decode_reply<Reply>(peer, *message);
}

template <typename Reply>
Result<Reply> WalProposer::Impl::decode_reply(Peer& peer, const PgSocket::Message& message) {
  if (message.type == 'E') return fail(to_error(message.payload));
  if (message.type != 'd') return fail(ErrorCode::kClosed, "the safekeeper ended the WAL stream");
  HELIUM_ASSIGN(wire::AcceptorMessage decoded, wire::decode_acceptor_message(message.payload));
  if (const auto* refusal = std::get_if<wire::Refusal>(&decoded)) {
    on_refusal(peer, *refusal);
    return fail(refusal->code, refusal->text);
  }
  auto* reply = std::get_if<Reply>(&decoded);
  if (reply == nullptr) return fail(ErrorCode::kClosed, "the safekeeper sent an unexpected type of response");
  return std::move(*reply);
}

}  // namespace helium::walclient
