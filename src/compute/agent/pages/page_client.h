// PageClient reads one timeline from the shards of its tenant. It has a ShardConnection for each shard, and decides
// which of them get a request (docs/protocols/page_service.md#shards).
//
// Ownership and errors: see shard_connection.h.
// Threads: it has none besides those of the connections. Any thread may call any method. Callbacks must not block, may
// send, and may run on several threads at once.

#pragma once

#include <array>
#include <future>
#include <mutex>
#include <span>

#include "compute/agent/pages/shard_connection.h"
#include "compute/agent/pages/shard_routes.h"

namespace helium::agent {

class PageClient {
 public:
  struct Options {
    ShardRoutes routes;
    TenantTimelineId timeline;
    uint64_t term = 0;
    int pg_version = 15;
    std::function<void()> on_fenced;  // Called once, on a connection's thread, before any callback sees kFenced.
    // True if the client is a compute that writes. It is false for read-only computes and tools, whose reads are served
    // at exactly the requested LSN, or fail.
    bool primary = true;
    TermHistory history{};  // The term history with which the primary was elected.
    // Called instead of on_fenced if a shard holds WAL that conflicts with the term history in `history`. All requests
    // then fail with kExists.
    std::function<void(const Error&)> on_history_conflict{};
  };
  using Callback = ShardConnection::Callback;
  using Metrics = ShardConnection::Metrics;
  using OutstandingRequest = ShardConnection::OutstandingRequest;

  explicit PageClient(Options options);
  ~PageClient() { stop(); }

  // These methods assign the request id, and send the request to shard 0.
  void send(wire::RelInfoRequest request, Callback done) { send_to(0, request, std::move(done)); }
  void send(wire::ListRelsRequest request, Callback done) { send_to(0, request, std::move(done)); }
  void send(wire::ListSlruRequest request, Callback done) { send_to(0, request, std::move(done)); }
  void send(wire::BootstrapFilesRequest request, Callback done) { send_to(0, request, std::move(done)); }
  // Sends the request to every shard. `done` gets the first error, or the reply of shard 0 once all have responded.
  void send(wire::BootstrapRequest request, Callback done);

  // Receives the result for some blocks of a request. A reply has one page for each of `blknos`, in the same order.
  using PagesCallback =
      std::function<void(std::span<const uint32_t> blknos, const Result<const wire::GetPagesReply*>& reply)>;
  // Requests any number of blocks from their owners. `done` gets each block exactly once. A PageRetry with a delay
  // postpones the sending.
  void get_pages(const wire::GetPagesRequest& request, PagesCallback done, const PageRetry& retry = {}) {
    route_pages(request, std::make_shared<PagesCallback>(std::move(done)), retry);
  }

  // Extracts a reply of the given type from the argument of a `Callback` callback.
  template <typename Reply>
  static Result<Reply> reply_of(const Result<const wire::ServerMessage*>& message) {
    if (!message) return fail(message.error());
    if (const Reply* reply = std::get_if<Reply>(*message)) return *reply;
    return fail(ErrorCode::kCorrupt, "the pageserver sent a response of an unexpected type");
  }

  // Sends a request and waits for a reply of the given type.
  template <typename Reply, typename Request>
  Result<Reply> call(Request request) {
    const auto response = std::make_shared<std::promise<Result<Reply>>>();
    std::future<Result<Reply>> future = response->get_future();
    send(std::move(request),
         [response](Result<const wire::ServerMessage*> message) { response->set_value(reply_of<Reply>(message)); });
    return future.get();
  }

  // Changes to new addresses and further shards, also for the outstanding requests. `routes` must result from the
  // previous ones by ShardRoutes::update().
  void set_routes(const ShardRoutes& routes);
  uint32_t shard_count() const { return striping_.load().count; }
  const ShardConnection& shard(uint32_t number) const { return *connections_[number]; }

  // Requests the progress of every shard. See ShardConnection.
  void request_progress(const wire::ProgressRequest& request);
  // Returns the lowest of each LSN and the highest compaction debt. An LSN is 0 only if no shard has reported it, so a
  // silent shard does not hide the lag of another one.
  wire::ProgressReply progress() const;
  // Returns the shard that has received the least WAL. A silent shard counts as having received none.
  const ShardConnection& slowest_shard() const;
  Lsn received_by_all_lsn() const;  // Returns that shard's received LSN.

  std::optional<OutstandingRequest> oldest_outstanding() const;
  bool connected() const;   // Returns true if every shard is connected.
  Metrics metrics() const;  // Returns the sum over all shards.
  // Closes the connections, joins their threads and fails all outstanding requests with kCanceled.
  void stop();

 private:
  std::span<const std::unique_ptr<ShardConnection>> connections() const { return {connections_.data(), shard_count()}; }
  template <typename Request>
  void send_to(uint32_t number, Request& request, Callback done) {
    request.request_id = next_id_.fetch_add(1);
    connections_[number]->post(request.request_id, wire::encode(request), std::move(done));
  }
  void route_pages(const wire::GetPagesRequest& request, const std::shared_ptr<PagesCallback>& done,
                   const PageRetry& retry);
  void on_fatal_error(const Error& error);
  void close_all(const Error& error);

  const Options options_;
  std::atomic<uint64_t> next_id_{1};
  std::once_flag fatal_error_reported_;
  Mutex mutex_;
  bool is_closed_ GUARDED_BY(mutex_) = false;
  // Requests need no lock. A connection is set, under mutex_, before striping_ counts it, and is never replaced.
  std::array<std::unique_ptr<ShardConnection>, pg::kShardsMax> connections_;
  std::atomic<pg::Striping> striping_{pg::Striping{.count = 0}};
};

}  // namespace helium::agent
