// PageServiceServer: the page service protocol (wire/page_service.h) over TCP.
//
// A thread per connection reads requests. Small ones that need nothing but memory it answers itself, all that came together
// by one system call. The others go to a lane (fair_lane.h): one for pages and sizes, one for lists and bootstraps, and from
// there to a third if they turn out to need the object store. Requests that must wait for WAL are parked without a thread.
// So answers may come out of order. No worker waits for a socket: answers go through the connection's
// queue (output_queue.h), and a request is taken only when its largest answer fits there. A connection has at most
// kMaxInFlight requests under way. Then its reader waits. Memory: bounded by that and kMaxConnections.
// Who takes no answers for 10 s is cut off.
// Fencing: a primary's requests carry its term. When a later term was seen for the timeline, in a greeting or in a WAL
// stream, its connection gets an ErrorReply with code kFenced and is closed.
// A connection whose timeline was closed, to be rebuilt, gets kUnavailable and is closed: the client comes back to the new one.
// Threads: start() and stop() from one thread.

#pragma once

#include <condition_variable>
#include <cstdint>
#include <list>
#include <memory>
#include <mutex>
#include <thread>

#include "io/net.h"
#include "layer/reach.h"
#include "pageserver/fair_lane.h"
#include "pageserver/metrics.h"
#include "pageserver/output_queue.h"
#include "pageserver/tenants.h"
#include "wire/page_service.h"

namespace helium::pageserver {

class PageServiceServer {
 public:
  static constexpr int kMaxInFlight = 256;
  static constexpr size_t kMaxConnections = 1000;
  static constexpr std::chrono::seconds kLongestWait{60};

  // `patience`: for clients that take no answers.
  PageServiceServer(Tenants& tenants, std::shared_ptr<Metrics> metrics,
                    Clock::duration patience = OutputQueue::kPatience);
  ~PageServiceServer();  // stops

  Status start(const HostPort& address);
  uint16_t port() const;
  void stop();

 private:
  struct Connection;
  struct Request;
  struct Job;

  void accept_loop();
  void serve(const std::shared_ptr<Connection>& connection);
  Status greet(const std::shared_ptr<Connection>& connection);
  void send(const std::shared_ptr<Connection>& connection, Bytes frame);
  void on_request(const std::shared_ptr<Connection>& connection, wire::ClientMessage message);
  void send_gathered(const std::shared_ptr<Connection>& connection);
  void hand_over(const std::shared_ptr<Connection>& connection, Request request);
  void submit(FairLane& lane, const std::shared_ptr<Job>& job, layer::Reach reach);
  // The frames of its reply or error. Nothing: it needs what lies beyond `reach`.
  std::optional<Bytes> answer(const Connection& connection, const Request& request, layer::Reach reach);
  // On the connection's thread, from memory, unless too many of its tenant do so.
  std::optional<Bytes> answer_at_once(const Connection& connection, const Request& request);
  Result<Bytes> read(const Connection& connection, const wire::ClientMessage& message, Lsn oldest_lsn, const layer::ReachLimit& limit,
                     bool& lacks_pages);
  // Ends connections of terms that were superseded and of timelines that were closed, and joins threads of connections that ended.
  void sweep_loop();
  void end_unwanted();

  Tenants& tenants_;
  const std::shared_ptr<Metrics> metrics_;
  const Clock::duration patience_;
  const size_t reads_per_tenant_ = std::max(4u, std::thread::hardware_concurrency());  // they wait for the disk, too
  FairLane reads_{2 * reads_per_tenant_, reads_per_tenant_}, lists_{4, 2}, fetches_{64, 8}, list_fetches_{8, 2};
  std::array<std::atomic<size_t>, 256> answering_at_once_{};  // connections, by a byte of their tenant's id
  OutputSender sender_;
  Fd listener_;
  std::thread acceptor_;
  std::thread sweeper_;

  std::mutex mutex_;
  std::condition_variable changed_;
  bool stopping_ = false;
  std::list<std::shared_ptr<Connection>> connections_;
};

}  // namespace helium::pageserver
