// PageServiceServer serves the page service protocol (common/wire/page_service.h) over TCP.
//
// Each connection has a thread that reads requests. That thread serves small requests that need only memory, and sends
// the responses to requests that arrived together with one system call. Other requests go to a thread pool
// (tenant_thread_pool.h). One pool serves pages and sizes, and one serves lists and bootstraps. Each has a second pool
// for requests that turn out to need the object store. A request that waits for WAL occupies no thread. Responses may
// therefore be out of order.
//
// Workers never wait for a socket. Responses go through the connection's queue (output_queue.h), and a request is
// accepted only when its largest possible response fits there. The connection's thread also stops reading while
// kMaxInFlight requests are in progress. These limits and the number of connections bound the memory use. A client that
// reads no responses for 10 s is disconnected.
//
// A primary's requests carry its term, the number of the safekeeper election that it won. When a later term appears for
// the timeline, in a handshake or in a WAL stream, the server sends the old primary an ErrorReply with code kFenced and
// closes its connection. When a timeline is closed for a rebuild, its connections get kUnavailable and are closed, and
// the clients reconnect to the new timeline.
//
// Call start() and stop() from one thread.

#pragma once

#include <cstdint>
#include <list>
#include <memory>
#include <thread>

#include "common/base/threads/mutex.h"
#include "common/io/net.h"
#include "pageserver/layer/read_tier.h"
#include "pageserver/server/tenant_thread_pool.h"
#include "pageserver/metrics.h"
#include "pageserver/server/output_queue.h"
#include "pageserver/tenant/tenants.h"
#include "common/wire/page_service.h"
#include "pageserver/layer/compaction/machine_size.h"

namespace helium::pageserver {

class PageServiceServer {
 public:
  static constexpr int kMaxInFlight = 256;
  static constexpr std::chrono::seconds kWalWaitTimeout{60};

  // Returns one connection for each 4 MB of the machine's memory, but at least 1,000, and beyond that at most a quarter
  // of the limit on open files.
  static size_t default_connections_max();

  // `timeout` applies to clients that stop reading responses.
  PageServiceServer(Tenants& tenants, std::shared_ptr<Metrics> metrics, Clock::duration timeout = OutputQueue::kTimeout,
                    size_t connections_max = default_connections_max());
  ~PageServiceServer();  // Calls stop().

  Status start(const HostPort& address);
  uint16_t port() const;
  void stop();

 private:
  struct Connection;
  struct Request;
  struct Job;

  // A sandbox's limit applies to each shard. A connection counts for shard 0 until its handshake names another one.
  bool is_at_sandbox_limit(pid_t sandbox, uint32_t shard_number) const REQUIRES(mutex_);
  void accept_loop();
  void serve(const std::shared_ptr<Connection>& connection);
  Status handshake(const std::shared_ptr<Connection>& connection);
  void send(const std::shared_ptr<Connection>& connection, Bytes frame);
  void on_request(const std::shared_ptr<Connection>& connection, wire::ClientMessage message);
  void flush_pending_output(const std::shared_ptr<Connection>& connection);
  void dispatch_to_pool(const std::shared_ptr<Connection>& connection, Request request);
  void submit(TenantThreadPool& pool, const std::shared_ptr<Job>& job, layer::ReadTier tier);
  // Returns the frames of the response or error. Returns nothing if the request needs a slower storage tier than
  // `tier`.
  std::optional<Bytes> build_response(const Connection& connection, const Request& request, layer::ReadTier tier);
  // Tries to serve a request from memory on the connection's thread. Returns nothing if that is not possible, or if too
  // many connections of the tenant are already doing so.
  std::optional<Bytes> try_serve_inline(const Connection& connection, const Request& request);
  Result<Bytes> execute_request(const Connection& connection, const wire::ClientMessage& message, Lsn oldest_lsn,
                                const layer::ReadTierLimit& limit, bool& has_failed_pages);
  // Closes the connections of superseded terms and of closed timelines, and joins the threads of finished connections.
  void sweep_loop();
  void close_obsolete_connections();

  Tenants& tenants_;
  const std::shared_ptr<Metrics> metrics_;
  const Clock::duration timeout_;
  const size_t connections_max_;
  // The most read requests of one tenant that run at once. It is at least 4, because reads also wait for the disk.
  const size_t reads_per_tenant_ = std::max(4u, layer::own_machine_size().cores);
  TenantThreadPool read_pool_{2 * reads_per_tenant_, reads_per_tenant_}, list_pool_{4, 2}, remote_read_pool_{64, 8},
      remote_list_pool_{8, 2};
  // The number of connections in try_serve_inline(), indexed by one byte of the tenant id.
  std::array<std::atomic<size_t>, 256> inline_requests_{};
  OutputSender sender_;
  Fd listener_, sandbox_listener_;
  std::thread acceptor_;
  std::thread sweeper_;

  Mutex mutex_;
  CondVar changed_;
  bool stopping_ GUARDED_BY(mutex_) = false;
  std::list<std::shared_ptr<Connection>> connections_ GUARDED_BY(mutex_);
};

}  // namespace helium::pageserver
