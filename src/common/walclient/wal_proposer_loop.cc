// The event loop, which sends WAL, receives acknowledgements and reports commits, all on one thread.

#include <sys/epoll.h>
#include <sys/eventfd.h>

#include "common/base/threads/mutex.h"
#include "common/walclient/wal_proposer_impl.h"

namespace helium::walclient {
namespace {

constexpr int kEventsPerTurn = 16;

void control(const Fd& epoll, int operation, int fd, uint32_t events, void* owner = nullptr) {
  epoll_event event{.events = events, .data = {.ptr = owner}};
  CHECK(::epoll_ctl(epoll.get(), operation, fd, &event) == 0);
}

// The eventfd is edge-triggered, so it never has to be read.
void watch_bell(const Fd& epoll, int bell) { control(epoll, EPOLL_CTL_ADD, bell, EPOLLIN | EPOLLET); }

}  // namespace

// -- the thread that runs the loop -------------------------------------------------------------------------------------

void WalProposer::Impl::start_loop() {
  epoll = Fd(::epoll_create1(EPOLL_CLOEXEC));
  bell = Fd(::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK));
  watch_bell(epoll, bell.get());
  loop_thread = std::thread([this] {
    MutexLock lock(mutex_);
    while (!stopping) {
      if (driver == std::thread::id()) {
        turns_itself = true;
        turn(lock, kHeartbeatInterval);
      } else {
        if (std::exchange(turns_itself, false)) changed.notify_all();
        for_threads.wait(lock);
      }
    }
  });
}

void WalProposer::Impl::wake_loop() {
  if (std::exchange(loop_sleeps, false)) ::eventfd_write(bell.get(), 1);
}

WalProposer::Loop::Loop(WalProposer& proposer, int bell) : impl_(*proposer.impl_), bell_(bell) {
  MutexLock lock(impl_.mutex_);
  CHECK(impl_.started && impl_.driver == std::thread::id());
  impl_.driver = std::this_thread::get_id();
  impl_.wake_loop();
  impl_.changed.wait(lock, [&]() REQUIRES(impl_.mutex_) { return !impl_.turns_itself || impl_.stopping; });
  if (bell_ >= 0) watch_bell(impl_.epoll, bell_);
}

WalProposer::Loop::~Loop() {
  const MutexLock lock(impl_.mutex_);
  if (bell_ >= 0) control(impl_.epoll, EPOLL_CTL_DEL, bell_, 0);
  impl_.driver = {};
  impl_.for_threads.notify_all();
}

void WalProposer::Loop::turn(Timeout longest) {
  MutexLock lock(impl_.mutex_);
  impl_.turn(lock, longest);
}

void WalProposer::Impl::wait_for_commits(MutexLock& lock, Timeout longest) {
  if (driver == std::this_thread::get_id()) return turn(lock, longest);
  ++commit_waiters;
  changed.wait_for(lock, longest);
  --commit_waiters;
}

// -- one iteration -----------------------------------------------------------------------------------------------------

// The analysis is off because it cannot follow `lock`, which this function releases during epoll_wait().
void WalProposer::Impl::turn(MutexLock& lock, Timeout longest) NO_THREAD_SAFETY_ANALYSIS {
  const auto now = Clock::now();
  const auto due = std::clamp(send_due(now), now, now + longest);
  epoll_event events[kEventsPerTurn];
  loop_sleeps = true;
  lock.unlock();
  const int count =
      ::epoll_wait(epoll.get(), events, kEventsPerTurn, static_cast<int>(std::chrono::ceil<Timeout>(due - now).count()));
  lock.lock();
  loop_sleeps = false;
  for (int i = 0; i < count; ++i) {
    auto* peer = static_cast<Peer*>(events[i].data.ptr);
    if (peer != nullptr && (events[i].events & ~EPOLLOUT) != 0) take_answers(*peer);
    if (peer != nullptr && (events[i].events & EPOLLOUT) != 0) send_rest(*peer);
  }
  for (const auto& peer : peers) {
    // A full socket blocks heartbeats, so start the timeout.
    if (!peer->unsent.empty() && !peer->asked_at) peer->asked_at = now;
    if (peer->asked_at && now - *peer->asked_at > kAnswerTimeout) leave_loop(*peer, {ErrorCode::kTimeout, "timed out waiting for the safekeeper's response"});
  }
}

void WalProposer::Impl::take_answers(Peer& peer) {
  const auto take = [&]() REQUIRES(mutex_) -> Status {
    do {
      HELIUM_ASSIGN(const auto message, peer.socket->receive(Timeout(0)));
      if (!message) break;
      HELIUM_ASSIGN(const auto ack, understand<wire::AppendReply>(peer, *message));
      HELIUM_TRY(on_ack(peer, ack));
    } while (!peer.socket->was_drained());
    return {};
  };
  if (!peer.in_loop) return;
  if (Status taken = take(); !taken) leave_loop(peer, std::move(taken).error());
}

Status WalProposer::Impl::on_ack(Peer& peer, const wire::AppendReply& ack) {
  const bool is_electing = !core.commit_lsn().is_valid();
  const bool rose = core.on_ack(peer.safekeeper.id, ack);
  peer.flush_lsn = ack.flush_lsn;
  peer.counts = !ack.filling && ack.log_term == core.term() && ack.generation == core.newest()->generation;
  peer.asked_at.reset();
  peer.pace.on_flushed(ack.flush_lsn, Clock::now());
  check_fenced();
  if (stopping || fenced) return fail(ErrorCode::kCanceled, "the proposer is stopping");
  if (!rose) return {};
  if (options.on_commit) options.on_commit(core.commit_lsn());
  drop_removed();
  if (is_electing || commit_waiters > 0) changed.notify_all();
  return {};
}

// -- adding and removing connections -----------------------------------------------------------------------------------

void WalProposer::Impl::enter_loop(Peer& peer) {
  peer.in_loop = true;
  peer.asked_at.reset();
  control(epoll, EPOLL_CTL_ADD, peer.socket->fd().get(), EPOLLIN, &peer);
  take_answers(peer);  // epoll does not report messages that are already in our buffer.
  wake_loop();
}

void WalProposer::Impl::watch_for_room(Peer& peer) {
  control(epoll, EPOLL_CTL_MOD, peer.socket->fd().get(), peer.unsent.empty() ? EPOLLIN : EPOLLIN | EPOLLOUT, &peer);
}

void WalProposer::Impl::leave_loop(Peer& peer, Error why) {
  if (!std::exchange(peer.in_loop, false)) return;
  control(epoll, EPOLL_CTL_DEL, peer.socket->fd().get(), 0);
  peer.socket->shutdown();
  peer.why_left_loop = std::move(why);
  for_threads.notify_all();
}

}  // namespace helium::walclient
