// The event loop, which sends WAL, receives acknowledgements and reports commits, all on one thread.

#include <sys/epoll.h>
#include <sys/eventfd.h>

#include "common/base/threads/mutex.h"
#include "common/walclient/wal_proposer_impl.h"

namespace helium::walclient {
namespace {

constexpr int kEventsPerIteration = 16;

void epoll_control(const Fd& epoll, int operation, int fd, uint32_t events, void* owner = nullptr) {
  epoll_event event{.events = events, .data = {.ptr = owner}};
  CHECK(::epoll_ctl(epoll.get(), operation, fd, &event) == 0);
}

// The eventfd is edge-triggered, so it never has to be read.
void watch_wakeup_fd(const Fd& epoll, int wakeup_fd) {
  epoll_control(epoll, EPOLL_CTL_ADD, wakeup_fd, EPOLLIN | EPOLLET);
}

}  // namespace

// -- the thread that runs the loop -----------------------------------------------------------------------------------

void WalProposer::Impl::start_loop() {
  epoll = Fd(::epoll_create1(EPOLL_CLOEXEC));
  wakeup_fd = Fd(::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK));
  watch_wakeup_fd(epoll, wakeup_fd.get());
  loop_thread = std::thread([this] {
    MutexLock lock(mutex_);
    while (!stopping) {
      if (loop_owner == std::thread::id()) {
        loop_thread_active = true;
        run_once(lock, kHeartbeatInterval);
      } else {
        if (std::exchange(loop_thread_active, false)) changed.notify_all();
        thread_wakeup.wait(lock);
      }
    }
  });
}

void WalProposer::Impl::wake_loop() {
  if (std::exchange(loop_sleeps, false)) ::eventfd_write(wakeup_fd.get(), 1);
}

WalProposer::Loop::Loop(WalProposer& proposer, int wakeup_fd) : impl_(*proposer.impl_), wakeup_fd_(wakeup_fd) {
  MutexLock lock(impl_.mutex_);
  CHECK(impl_.started && impl_.loop_owner == std::thread::id());
  impl_.loop_owner = std::this_thread::get_id();
  impl_.wake_loop();
  impl_.changed.wait(lock, [&]() REQUIRES(impl_.mutex_) { return !impl_.loop_thread_active || impl_.stopping; });
  if (wakeup_fd_ >= 0) watch_wakeup_fd(impl_.epoll, wakeup_fd_);
}

WalProposer::Loop::~Loop() {
  const MutexLock lock(impl_.mutex_);
  if (wakeup_fd_ >= 0) epoll_control(impl_.epoll, EPOLL_CTL_DEL, wakeup_fd_, 0);
  impl_.loop_owner = {};
  impl_.thread_wakeup.notify_all();
}

void WalProposer::Loop::run_once(Timeout max_wait) {
  MutexLock lock(impl_.mutex_);
  impl_.run_once(lock, max_wait);
}

void WalProposer::Impl::wait_for_commits(MutexLock& lock, Timeout max_wait) {
  if (loop_owner == std::this_thread::get_id()) return run_once(lock, max_wait);
  ++commit_waiters;
  changed.wait_for(lock, max_wait);
  --commit_waiters;
}

// -- one iteration ---------------------------------------------------------------------------------------------------

// Runs one iteration of the event loop. Clang's thread safety analysis is off because it cannot track `lock`, which
// this function releases during epoll_wait().
void WalProposer::Impl::run_once(MutexLock& lock, Timeout max_wait) NO_THREAD_SAFETY_ANALYSIS {
  const auto now = Clock::now();
  ++loop_iterations;
  if (term_confirmations) send_term_checks(now);
  const auto due = std::clamp(send_due(now), now, now + max_wait);
  epoll_event events[kEventsPerIteration];
  loop_sleeps = true;
  lock.unlock();
  const int count = ::epoll_wait(epoll.get(), events, kEventsPerIteration,
                                 static_cast<int>(std::chrono::ceil<Timeout>(due - now).count()));
  lock.lock();
  loop_sleeps = false;
  for (int i = 0; i < count; ++i) {
    auto* peer = static_cast<Peer*>(events[i].data.ptr);
    if (peer != nullptr && (events[i].events & ~EPOLLOUT) != 0) receive_acks(*peer);
    if (peer != nullptr && (events[i].events & EPOLLOUT) != 0) send_unsent(*peer);
  }
  for (const auto& peer : peers) {
    // The response timeout normally starts when a reply is requested, but no request can be sent while the socket's
    // send buffer is full. So start the timeout here too. Otherwise a hung safekeeper would never time out.
    if (!peer->unsent.empty() && !peer->requested_at) peer->requested_at = now;
    if (peer->requested_at && now - *peer->requested_at > kResponseTimeout)
      leave_loop(*peer, {ErrorCode::kTimeout, "timed out waiting for the safekeeper's response"});
  }
}

void WalProposer::Impl::receive_acks(Peer& peer) {
  const auto take = [&]() REQUIRES(mutex_) -> Status {
    do {
      HELIUM_ASSIGN(const auto message, peer.socket->receive(Timeout(0)));
      if (!message) break;
      if (take_term_reply(peer, *message)) continue;
      HELIUM_ASSIGN(const auto ack, decode_reply<wire::AppendReply>(peer, *message));
      HELIUM_TRY(on_ack(peer, ack));
    } while (!peer.socket->was_drained());
    return {};
  };
  if (!peer.in_loop) return;
  if (Status taken = take(); !taken) leave_loop(peer, std::move(taken).error());
}

Status WalProposer::Impl::on_ack(Peer& peer, const wire::AppendReply& ack) {
  const bool is_electing = !core.commit_lsn().is_valid();
  const bool advanced = core.on_ack(peer.safekeeper.id, ack);
  peer.flush_lsn = ack.flush_lsn;
  peer.counts = !ack.filling && ack.log_term == core.term() && ack.generation == core.newest()->generation;
  peer.requested_at.reset();
  peer.flush_latency.on_flushed(ack.flush_lsn, Clock::now());
  check_fenced();
  if (stopping || fenced) return fail(ErrorCode::kCanceled, "the proposer is stopping");
  if (!advanced) return {};
  if (options.on_commit) options.on_commit(core.commit_lsn());
  drop_removed();
  if (is_electing || commit_waiters > 0) changed.notify_all();
  return {};
}

// -- adding and removing connections ---------------------------------------------------------------------------------

void WalProposer::Impl::enter_loop(Peer& peer) {
  peer.in_loop = true;
  peer.pending_term_check = peer.finished_term_check = 0;
  peer.requested_at.reset();
  epoll_control(epoll, EPOLL_CTL_ADD, peer.socket->fd().get(), EPOLLIN, &peer);
  receive_acks(peer);  // epoll does not report messages that are already in our buffer.
  wake_loop();
}

void WalProposer::Impl::update_epoll_events(Peer& peer) {
  epoll_control(epoll, EPOLL_CTL_MOD, peer.socket->fd().get(), peer.unsent.empty() ? EPOLLIN : EPOLLIN | EPOLLOUT,
                &peer);
}

void WalProposer::Impl::leave_loop(Peer& peer, Error error) {
  if (!std::exchange(peer.in_loop, false)) return;
  epoll_control(epoll, EPOLL_CTL_DEL, peer.socket->fd().get(), 0);
  peer.socket->shutdown();
  peer.loop_exit_error = std::move(error);
  thread_wakeup.notify_all();
}

}  // namespace helium::walclient
