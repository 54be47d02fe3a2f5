// Inside of WalProposer, shared by its files; nobody else includes this.
//
//   wal_proposer.cc             the interface: append, waiting for commits, fencing, the end
//   wal_proposer_election.cc    from the first greeting to a committed X
//   wal_proposer_connection.cc  one safekeeper's connection: set up, handed to the loop, tried again
//   wal_proposer_membership.cc  connections follow the membership
//   wal_proposer_loop.cc        the event loop, and acknowledgements
//   wal_proposer_send.cc        WAL out to one safekeeper: from the buffer, or from a donor
//
// Threads: mutex_ guards everything that is not constant. Each safekeeper has a Peer: its thread connects, greets, votes, and
// then sleeps while the loop has its socket, unless WAL is to be fetched from a donor. The loop never waits for a socket.

#pragma once

#include <chrono>
#include <condition_variable>
#include <memory>
#include <mutex>
#include <optional>
#include <thread>
#include <utility>
#include <variant>

#include "walclient/pace.h"
#include "walclient/pg_socket.h"
#include "walclient/proposer.h"
#include "walclient/wal_buffer.h"
#include "walclient/wal_proposer.h"
#include "wire/wal_commit.h"

namespace helium::walclient {

inline constexpr Timeout kConnectTimeout = std::chrono::seconds(2);
inline constexpr Timeout kAnswerTimeout = std::chrono::seconds(10);  // silence for so long: connect again
inline constexpr Timeout kHeartbeatInterval = std::chrono::seconds(1);

struct WalProposer::Impl {
  using Clock = std::chrono::steady_clock;

  struct Peer {
    Safekeeper safekeeper;
    std::thread thread;
    std::shared_ptr<PgSocket> socket;  // of the connection there is
    bool streaming = false;
    Lsn flush_lsn;
    std::optional<Error> last_error;   // why there is no connection
    uint32_t generation = 0;           // that this connection speaks of
    uint32_t told_generation = 0;      // the newest membership that it was told of
    bool retry_now = false;            // the connection ended for news of the membership: no pause
    bool removed = false;              // no member any more: its thread ends

    // While streaming.
    bool in_loop = false;
    Error why_left_loop;
    bool relaying = false;             // its own thread sends, not the loop
    bool counts = false;               // towards commits, by its last answer
    bool is_due = false;               // in this turn
    Pace pace;
    Lsn next;                          // WAL up to here was sent
    Lsn commit_sent;
    Bytes unsent;                      // the end of a message that the socket had no room for
    Clock::time_point sent_at;
    std::optional<Clock::time_point> asked_at;  // first, since its last answer
    Clock::time_point heartbeat_due;
    uint64_t term = 0;                 // that it was announced to be in
    uint64_t promised = 0;             // the term that it told of last on this connection
    bool left = false;                 // it answered last time, and has promised a later term than was won
    uint64_t warned_of = 0;            // that term, when nobody had won it for a while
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
  void start_peers();    // with mutex_
  void ask_for_votes();  // with mutex_; next_term() is known
  bool all_have_spoken() const;  // with mutex_: each safekeeper has told of its term, or cannot be asked now
  // nullopt: the term died with its generation.
  std::optional<Result<WalProposer::Elected>> finish_election(std::unique_lock<std::mutex>& lock,
                                                              Clock::time_point deadline);
  std::optional<Error> hopeless() const;
  Error timed_out() const;
  std::string trouble_with(const Peer& peer) const;  // with mutex_; empty: none
  Error fenced_error() const;  // with mutex_; core.fenced_by() is known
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
  Result<Reply> understand(Peer& peer, const PgSocket::Message& message);  // with mutex_

  // -- the loop; all with mutex_ ------------------------------------------------------------------------------------
  void start_loop();
  void wake_loop();
  void turn(std::unique_lock<std::mutex>& lock, Timeout longest);
  void wait_for_commits(std::unique_lock<std::mutex>& lock, Timeout longest);  // may return early
  void enter_loop(Peer& peer);
  void leave_loop(Peer& peer, Error why);
  void watch_for_room(Peer& peer);
  void take_answers(Peer& peer);
  Status on_ack(Peer& peer, const wire::AppendReply& ack);

  // -- the membership, as the safekeepers tell of it ------------------------------------------------------------------
  Status tell_membership(Peer& peer, PgSocket& socket);
  void on_refusal(Peer& peer, const wire::Refusal& refusal);  // with mutex_
  void follow_membership();  // with mutex_: connects to new members, tells those that lag
  void drop_removed();       // with mutex_

  // -- sending; all with mutex_ -------------------------------------------------------------------------------------
  Clock::time_point send_due(Clock::time_point now);  // returns when more will be due
  bool may_send(const Peer& peer) const;
  bool is_prompt(const Peer& peer, Clock::time_point now) const;
  Clock::time_point due_at(const Peer& peer, Clock::time_point now) const;
  void send_next(Peer& peer, Clock::time_point now);
  void send_rest(Peer& peer);
  const Safekeeper* choose_donor(const Peer& peer, Lsn upto);
  Result<Lsn> relay(Peer& peer, PgSocket& socket, Lsn from, std::unique_lock<std::mutex>& lock);

  // -- news for everybody -------------------------------------------------------------------------------------------
  void check_fenced();  // with mutex_
  void wake_all() {     // with mutex_
    changed.notify_all();
    for_threads.notify_all();
    wake_loop();
  }

  const Options options;
  const ProposerId id;

  mutable std::mutex mutex_;
  std::condition_variable changed;
  std::condition_variable for_threads;  // of streaming peers, and the loop's own: no commit wakes them
  int commit_waiters = 0;               // on `changed`
  Proposer core;
  WalBuffer buffer;
  std::vector<std::unique_ptr<Peer>> peers;
  bool started = false;
  bool stopping = false;
  bool fenced = false;
  size_t donor_turn = 0;
  bool votes_wanted = false;  // core has a term to vote for
  uint32_t followed_generation = 0;  // members of up to this one have a Peer
  uint32_t dropped_generation = 0;   // who is in none from this one on has none
  uint64_t system_id = 0;
  Lsn timeline_start;
  std::thread fence_thread;

  Fd epoll, bell;
  std::thread loop_thread;
  std::thread::id driver;     // who holds a Loop; loop_thread stands aside meanwhile
  bool turns_itself = false;  // it has not yet
  bool loop_sleeps = false;

  std::mutex stop_mutex;  // who stops waits for the threads
};

template <typename Reply>
Result<Reply> WalProposer::Impl::receive(Peer& peer, PgSocket& socket, Timeout timeout) {
  HELIUM_ASSIGN(const auto message, socket.receive(timeout));
  if (!message) return fail(ErrorCode::kTimeout, "no answer in time");
  const std::lock_guard lock(mutex_);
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
