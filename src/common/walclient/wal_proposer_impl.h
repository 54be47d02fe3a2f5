// The internals of WalProposer. Only its implementation files and its test include this header.
//
//   wal_proposer.cc             the public interface: append, waiting for commits, fencing, stopping
//   wal_proposer_election.cc    the election, from the first greeting until the term's start is committed
//   wal_proposer_connection.cc  one safekeeper's connection: setup, handover to the event loop, reconnecting
//   wal_proposer_membership.cc  adding and removing connections when the membership changes
//   wal_proposer_loop.cc        the event loop and acknowledgements
//   wal_proposer_send.cc        sending WAL to one safekeeper, from the buffer or from a donor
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
#include "common/walclient/pace.h"
#include "common/walclient/pg_socket.h"
#include "common/walclient/proposer.h"
#include "common/walclient/wal_buffer.h"
#include "common/walclient/wal_proposer.h"
#include "common/wire/wal_commit.h"

namespace helium::walclient {

inline constexpr Timeout kConnectTimeout = std::chrono::seconds(2);
inline constexpr Timeout kAnswerTimeout = std::chrono::seconds(10);  // Reconnect after this long without a response.
inline constexpr Timeout kHeartbeatInterval = std::chrono::seconds(1);

struct WalProposer::Impl {
  using Clock = std::chrono::steady_clock;

  struct Peer {
    Safekeeper safekeeper;
    std::thread thread;
    std::shared_ptr<PgSocket> socket;  // The current connection, if any.
    bool streaming = false;
    Lsn flush_lsn;
    std::optional<Error> last_error;   // Why there is no connection.
    uint32_t generation = 0;           // The membership generation used on this connection.
    uint32_t told_generation = 0;      // The newest generation that was sent to this safekeeper.
    bool retry_now = false;            // The connection ended for a membership change, so reconnect without backoff.
    bool removed = false;              // It is no longer a member, and its thread exits.

    // The fields below are used while streaming.
    bool in_loop = false;
    Error why_left_loop;
    bool relaying = false;             // The peer's thread, not the event loop, is sending WAL from a donor.
    bool counts = false;               // According to its last response, it counts toward commits.
    bool is_due = false;               // A message is due in this loop iteration.
    Pace pace;
    Lsn next;                          // WAL up to here was sent.
    Lsn commit_sent;
    Bytes unsent;                      // The rest of a message that did not fit into the socket.
    Clock::time_point sent_at;
    std::optional<Clock::time_point> asked_at;  // Time of the oldest request since its last response.
    Clock::time_point heartbeat_due;
    uint64_t term = 0;                 // The term that was announced to it.
    uint64_t promised = 0;             // The term that it last reported on this connection.
    bool left = false;  // It responded on the last connection, and has promised a later term than the one won.
    uint64_t warned_of = 0;            // The promised term that a warning was last logged for.
  };

  explicit Impl(Options o)
      : options(std::move(o)),
        id(random_id<ProposerId>()),
        core(id, options.earlier),
        buffer(options.buffer_bytes) {
    for (const Safekeeper& safekeeper : options.safekeepers) add_peer(safekeeper);
  }

  Peer& add_peer(const Safekeeper& safekeeper) {
    peers.push_back(std::make_unique<Peer>());
    peers.back()->safekeeper = safekeeper;
    return *peers.back();
  }

  // -- election -----------------------------------------------------------------------------------------------------
  Result<WalProposer::Elected> elect(Timeout timeout);
  void start_peers();    // Requires mutex_.
  void ask_for_votes();  // Requires mutex_ and a next_term().
  bool all_have_spoken() const;  // Requires mutex_. True if each safekeeper has reported its term or is unreachable.
  // Waits until the term's start is committed. Returns nullopt if the term was lost first, as when its generation ends.
  std::optional<Result<WalProposer::Elected>> finish_election(MutexLock& lock,
                                                              Clock::time_point deadline);
  std::optional<Error> hopeless() const;
  Error timed_out() const;
  std::string trouble_with(const Peer& peer) const;  // Requires mutex_. Empty if there is no error.
  Error fenced_error() const;  // Requires mutex_ and a core.fenced_by().
  Result<wire::GreetingReply> greet(Peer& peer, PgSocket& socket);
  Status ask_for_log(Peer& peer, PgSocket& socket);
  Status vote(Peer& peer, PgSocket& socket);
  Status announce(Peer& peer, PgSocket& socket);
  Status lead_up(Peer& peer, PgSocket& socket, wire::VoteRequest step);

  // -- one safekeeper's connection ----------------------------------------------------------------------------------
  void run_peer(Peer& peer);
  Status serve_connection(Peer& peer);
  Error stream(Peer& peer, PgSocket& socket);
  template <typename Reply>
  Result<Reply> receive(Peer& peer, PgSocket& socket, Timeout timeout);
  template <typename Reply>
  Result<Reply> understand(Peer& peer, const PgSocket::Message& message);  // Requires mutex_.

  // -- the event loop; all require mutex_ ------------------------------------------------------------------------------
  void start_loop();
  void wake_loop();
  void turn(MutexLock& lock, Timeout longest);
  void wait_for_commits(MutexLock& lock, Timeout longest);  // May return early.
  void enter_loop(Peer& peer);
  void leave_loop(Peer& peer, Error why);
  void watch_for_room(Peer& peer);
  void take_answers(Peer& peer);
  Status on_ack(Peer& peer, const wire::AppendReply& ack);

  // -- the membership, as the safekeepers report it --------------------------------------------------------------------
  Status tell_membership(Peer& peer, PgSocket& socket);
  void on_refusal(Peer& peer, const wire::Refusal& refusal);  // Requires mutex_.
  void follow_membership();  // Requires mutex_. Connects to new members and updates lagging ones.
  void drop_removed();       // Requires mutex_.

  // -- sending; all require mutex_ -------------------------------------------------------------------------------------
  Clock::time_point send_due(Clock::time_point now);  // Returns when the next send is due.
  bool may_send(const Peer& peer) const;
  bool is_prompt(const Peer& peer, Clock::time_point now) const;
  Clock::time_point due_at(const Peer& peer, Clock::time_point now) const;
  void send_next(Peer& peer, Clock::time_point now);
  void send_rest(Peer& peer);
  const Safekeeper* choose_donor(const Peer& peer, Lsn upto);
  Result<Lsn> relay(Peer& peer, PgSocket& socket, Lsn from, MutexLock& lock);

  // -- notifications ---------------------------------------------------------------------------------------------------
  void check_fenced();  // Requires mutex_.
  void wake_all() {     // Requires mutex_.
    changed.notify_all();
    for_threads.notify_all();
    wake_loop();
  }

  const Options options;
  const ProposerId id;

  mutable Mutex mutex_;
  CondVar changed;
  CondVar for_threads;  // Wakes streaming peers' threads and loop_thread. Commits do not signal it.
  int commit_waiters = 0;               // Threads waiting on `changed` for a commit.
  Proposer core;
  WalBuffer buffer;
  std::vector<std::unique_ptr<Peer>> peers;
  bool started = false;
  bool stopping = false;
  bool fenced = false;
  size_t donor_turn = 0;
  bool votes_wanted = false;  // True while votes are being requested for core's term.
  uint32_t followed_generation = 0;  // Members of generations up to this one have a Peer.
  uint32_t dropped_generation = 0;   // Safekeepers in no generation from this one on have been removed.
  uint64_t system_id = 0;
  Lsn timeline_start;
  std::thread fence_thread;

  Fd epoll, bell;
  std::thread loop_thread;
  std::thread::id driver;     // The thread that holds a Loop. loop_thread sleeps meanwhile.
  bool turns_itself = false;  // True while loop_thread is still running the loop.
  bool loop_sleeps = false;

  Mutex stop_mutex;  // Serializes stop(), so that every caller waits for the threads.
};

template <typename Reply>
Result<Reply> WalProposer::Impl::receive(Peer& peer, PgSocket& socket, Timeout timeout) {
  HELIUM_ASSIGN(const auto message, socket.receive(timeout));
  if (!message) return fail(ErrorCode::kTimeout, "no answer in time");
  const MutexLock lock(mutex_);
  return understand<Reply>(peer, *message);
}

template <typename Reply>
Result<Reply> WalProposer::Impl::understand(Peer& peer, const PgSocket::Message& message) {
  if (message.type == 'E') return fail(to_error(message.payload));
  if (message.type != 'd') return fail(ErrorCode::kClosed, "the safekeeper ended the push");
  HELIUM_ASSIGN(wire::AcceptorMessage decoded, wire::decode_acceptor_message(message.payload));
  if (const auto* refusal = std::get_if<wire::Refusal>(&decoded)) {
    on_refusal(peer, *refusal);
    return fail(refusal->code, refusal->text);
  }
  auto* reply = std::get_if<Reply>(&decoded);
  if (reply == nullptr) return fail(ErrorCode::kClosed, "the safekeeper's answer is out of order");
  return std::move(*reply);
}

}  // namespace helium::walclient
