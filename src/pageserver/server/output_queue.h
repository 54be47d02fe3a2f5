// OutputQueue buffers the outgoing data of one connection, so that only the OutputSender thread ever waits for sockets.
//
// push() sends what the socket accepts immediately and queues the remainder, which the OutputSender sends when the
// socket becomes writable. A peer that reads nothing for kTimeout is disconnected. To bound the queue, the thread that
// accepts a request first calls reserve(), which blocks until the largest possible response fits. Only reserve() and
// drain() block. Thread safe.

#pragma once

#include <chrono>
#include <deque>
#include <functional>
#include <memory>
#include <set>
#include <thread>

#include "common/auth/channel.h"
#include "common/base/bytes.h"
#include "common/base/threads/mutex.h"
#include "common/io/fd.h"
#include "pageserver/read/lsn_waiters.h"
#include "common/base/accounts/tenant_account.h"

namespace helium::pageserver {

class OutputQueue {
 public:
  static constexpr size_t kMaxBytes = 16 << 20;
  // While the queues of a tenant hold more than the first size together, each takes only one request at a time. Above
  // the second size, a connection that adds to them is closed.
  static constexpr size_t kTenantSlowBytes = 64 << 20, kTenantMaxBytes = 256 << 20;
  static constexpr std::chrono::seconds kTimeout{10};

  explicit OutputQueue(Fd socket, Clock::duration timeout = kTimeout)
      : channel_(std::move(socket)), timeout_(timeout) {}

  ~OutputQueue() { account_->subtract(Resource::kResponseMemoryBytes, queued_); }
  // Charges the queued bytes to this account. Call it before the first push().
  void set_account(std::shared_ptr<TenantAccount> account) { account_ = std::move(account); }

  const Fd& socket() const { return channel_.fd(); }
  // The connection's thread may start TLS on the channel before the first push(), and receive from it.
  auth::Channel& channel() { return channel_; }

  // Waits until `bytes` fit in addition to the queued and reserved bytes, or until both are zero. Returns false if the
  // connection has ended.
  bool reserve(size_t bytes);
  void release(size_t bytes);

  // Sends or queues a frame. Returns true if data remains queued and the caller must pass this queue to
  // OutputSender::watch(). The frame is dropped if the connection has ended.
  bool push(Bytes frame);
  bool push_copy(ByteView frames);  // Like push(), but copies the bytes that the socket does not accept.
  // Sends queued data, and returns true if some remains. Closes the connection if the peer has read nothing for too
  // long.
  bool send_more(Clock::time_point now);

  // Stops receiving from the socket and stops accepting frames. Queued data is still sent.
  void finish();
  // Waits, with a timeout, until the queued data is sent, and then closes the connection.
  void drain();
  // Closes the connection immediately.
  void close();
  bool closed() const;

 private:
  bool push_locked(Bytes frame) REQUIRES(mutex_);
  void send_locked(Clock::time_point now) REQUIRES(mutex_);
  void close_locked() REQUIRES(mutex_);

  std::shared_ptr<TenantAccount> account_ = TenantAccount::of({});
  auth::Channel channel_;
  const Clock::duration timeout_;
  mutable Mutex mutex_;
  CondVar changed_;
  std::deque<Bytes> frames_ GUARDED_BY(mutex_);
  size_t first_frame_offset_ GUARDED_BY(mutex_) = 0;
  size_t queued_ GUARDED_BY(mutex_) = 0;    // In bytes.
  size_t reserved_ GUARDED_BY(mutex_) = 0;  // In bytes.
  // When the socket last accepted data, or when the queue stopped being empty.
  Clock::time_point last_progress_ GUARDED_BY(mutex_){};
  bool watched_ GUARDED_BY(mutex_) = false;  // True while the OutputSender is responsible for this queue.
  bool finishing_ GUARDED_BY(mutex_) = false;
  bool closed_ GUARDED_BY(mutex_) = false;
};

// A thread that sends the queued data of all connections.
class OutputSender {
 public:
  ~OutputSender() { stop(); }
  Status start();
  void stop();
  // Takes over a queue whose push() returned true.
  void watch(std::shared_ptr<OutputQueue> queue);

 private:
  void run();

  Fd wakeup_fd_;  // An eventfd that wakes the thread.
  Mutex mutex_;
  std::set<std::shared_ptr<OutputQueue>> watched_ GUARDED_BY(mutex_);
  bool stopping_ GUARDED_BY(mutex_) = false;
  std::thread thread_;
};

}  // namespace helium::pageserver
