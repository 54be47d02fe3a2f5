// OutputQueue: what one connection is still to be sent. Nobody waits for a socket but OutputSender, who waits for all.
//
// push() sends what the socket takes at that moment and keeps the rest; the sender sends it when there is room. A peer that
// takes nothing for kPatience is cut off. The queue is bounded by whoever takes requests: reserve() waits until the largest
// answer fits, and is the only call that waits.
// Threads: all functions are safe from any.

#pragma once

#include <chrono>
#include <condition_variable>
#include <deque>
#include <functional>
#include <memory>
#include <mutex>
#include <set>
#include <thread>

#include "base/bytes.h"
#include "io/fd.h"
#include "pageserver/lsn_waiters.h"

namespace helium::pageserver {

class OutputQueue {
 public:
  static constexpr size_t kMaxBytes = 16 << 20;
  static constexpr std::chrono::seconds kPatience{10};

  explicit OutputQueue(Fd socket, Clock::duration patience = kPatience)
      : socket_(std::move(socket)), patience_(patience) {}

  const Fd& socket() const { return socket_; }

  // Waits until `bytes` fit beside what is queued and reserved, or nothing is. False: the connection has ended.
  bool reserve(size_t bytes);
  void release(size_t bytes);

  // True: something is left, and the sender does not know yet. Dropped when the connection has ended.
  bool push(Bytes frame);
  bool push_copy(ByteView frames);  // copies only what the socket does not take
  // True: something is left. Cuts the connection off if its peer has taken nothing for too long.
  bool send_more(Clock::time_point now);

  // Takes nothing more, in either direction; what is queued still goes.
  void finish();
  // Waits for that, but not for ever, and ends the connection.
  void drain();
  // Ends it at once.
  void close();
  bool closed() const;

 private:
  bool push_locked(Bytes frame);
  void send_locked(Clock::time_point now);
  void close_locked();

  const Fd socket_;
  const Clock::duration patience_;
  mutable std::mutex mutex_;
  std::condition_variable changed_;
  std::deque<Bytes> frames_;
  size_t sent_of_first_ = 0;
  size_t queued_ = 0, reserved_ = 0;
  Clock::time_point last_taken_{};
  bool watched_ = false;  // the sender has it
  bool finishing_ = false;
  bool closed_ = false;
};

// One thread that sends the rest of all queues.
class OutputSender {
 public:
  ~OutputSender() { stop(); }
  Status start();
  void stop();
  // Of a queue whose push() said so.
  void watch(std::shared_ptr<OutputQueue> queue);

 private:
  void run();

  Fd wake_;  // an eventfd
  std::mutex mutex_;
  std::set<std::shared_ptr<OutputQueue>> watched_;
  bool stopping_ = false;
  std::thread thread_;
};

}  // namespace helium::pageserver
