#include "pageserver/server/output_queue.h"

#include <poll.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <vector>

#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "common/base/threads/thread.h"
#include "common/io/net.h"

namespace helium::pageserver {

bool OutputQueue::reserve(size_t bytes) {
  MutexLock lock(mutex_);
  changed_.wait(lock, [&]() REQUIRES(mutex_) {
    return closed_ || finishing_ || queued_ + reserved_ == 0 ||
           (queued_ + reserved_ + bytes <= kMaxBytes &&
            account_->used(Resource::kResponseMemoryBytes) <= kTenantSlowBytes);
  });
  if (closed_ || finishing_) return false;
  reserved_ += bytes;
  return true;
}

void OutputQueue::release(size_t bytes) {
  const MutexLock lock(mutex_);
  reserved_ -= bytes;
  changed_.notify_all();
}

bool OutputQueue::push(Bytes frame) {
  const MutexLock lock(mutex_);
  return push_locked(std::move(frame));
}

bool OutputQueue::push_copy(ByteView frames) {
  const MutexLock lock(mutex_);
  if (frames_.empty() && !closed_ && !finishing_)
    frames = frames.subspan(channel_.send_nonblocking({frames}).value_or(0));
  return !frames.empty() && push_locked(Bytes(frames.begin(), frames.end()));
}

bool OutputQueue::push_locked(Bytes frame) {
  if (closed_ || finishing_) return false;
  const auto now = Clock::now();
  if (frames_.empty()) last_progress_ = now;
  const bool is_tenant_full = account_->used(Resource::kResponseMemoryBytes) > kTenantMaxBytes;
  queued_ += frame.size();
  account_->add(Resource::kResponseMemoryBytes, frame.size());
  frames_.push_back(std::move(frame));
  // Try to send at once only if this is the only queued frame. Otherwise the socket is already known to be full.
  if (frames_.size() == 1) send_locked(now);
  if (!frames_.empty() && is_tenant_full) {
    log::info("disconnected a page service client whose project reads its responses too slowly",
              {{"tenant", account_->tenant()}});
    close_locked();
  }
  if (frames_.empty() || watched_) return false;
  return watched_ = true;
}

bool OutputQueue::send_more(Clock::time_point now) {
  const MutexLock lock(mutex_);
  send_locked(now);
  if (!frames_.empty() && now - last_progress_ > timeout_) {
    log::info("disconnected a page service client that reads no responses", {{"bytes", queued_}});
    close_locked();
  }
  watched_ = !frames_.empty();
  return watched_;
}

void OutputQueue::send_locked(Clock::time_point now) {
  while (!frames_.empty()) {
    const ByteView unsent = ByteView(frames_.front()).subspan(first_frame_offset_);
    const Result<size_t> sent = channel_.send_nonblocking({unsent});
    if (!sent) return close_locked();
    if (*sent > 0) last_progress_ = now;
    queued_ -= *sent;
    account_->subtract(Resource::kResponseMemoryBytes, *sent);
    first_frame_offset_ += *sent;
    if (*sent < unsent.size()) break;
    frames_.pop_front();
    first_frame_offset_ = 0;
  }
  changed_.notify_all();
}

void OutputQueue::close_locked() {
  closed_ = true;
  frames_.clear();
  account_->subtract(Resource::kResponseMemoryBytes, queued_);
  queued_ = 0;
  shutdown_socket(socket());
  changed_.notify_all();
}

void OutputQueue::finish() {
  const MutexLock lock(mutex_);
  finishing_ = true;
  ::shutdown(socket().get(), SHUT_RD);
  changed_.notify_all();
}

void OutputQueue::drain() {
  MutexLock lock(mutex_);
  changed_.wait_for(lock, 2 * timeout_, [this]() REQUIRES(mutex_) { return closed_ || frames_.empty(); });
  close_locked();
}

void OutputQueue::close() {
  const MutexLock lock(mutex_);
  close_locked();
}

bool OutputQueue::closed() const {
  const MutexLock lock(mutex_);
  return closed_;
}

// --- OutputSender ---

Status OutputSender::start() {
  wakeup_fd_ = Fd(::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK));
  if (!wakeup_fd_) return fail_errno("create an eventfd", errno);
  HELIUM_ASSIGN(thread_, start_thread([this] { run(); }));
  return {};
}

void OutputSender::stop() {
  {
    const MutexLock lock(mutex_);
    stopping_ = true;
  }
  if (!thread_.joinable()) return;
  ::eventfd_write(wakeup_fd_.get(), 1);
  thread_.join();
  mutex_.assume_held();  // The thread has ended, and watch() adds nothing once stopping_ is set.
  watched_.clear();
}

void OutputSender::watch(std::shared_ptr<OutputQueue> queue) {
  {
    const MutexLock lock(mutex_);
    if (stopping_) return;
    watched_.insert(std::move(queue));
  }
  ::eventfd_write(wakeup_fd_.get(), 1);
}

void OutputSender::run() {
  std::vector<std::shared_ptr<OutputQueue>> queues;
  std::vector<pollfd> polled;
  while (true) {
    {
      const MutexLock lock(mutex_);
      if (stopping_) return;
      queues.assign(watched_.begin(), watched_.end());
    }
    polled.assign(1, pollfd{wakeup_fd_.get(), POLLIN, 0});
    for (const auto& queue : queues) polled.push_back({queue->socket().get(), POLLOUT, 0});
    // The timeout is needed to detect peers that have stopped reading.
    ::poll(polled.data(), polled.size(), queues.empty() ? -1 : 1000);
    eventfd_t ignored;
    ::eventfd_read(wakeup_fd_.get(), &ignored);
    const auto now = Clock::now();
    for (const auto& queue : queues) {
      // Hold the lock across send_more() and erase(). Otherwise a concurrent push() and watch() could register the
      // queue again in between, and erase() would drop that registration.
      const MutexLock lock(mutex_);
      if (!queue->send_more(now)) watched_.erase(queue);
    }
    queues.clear();
  }
}

}  // namespace helium::pageserver
