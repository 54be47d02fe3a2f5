#include "pageserver/server/page_service_server.h"

#include <atomic>

#include "common/auth/transport.h"
#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "common/base/threads/thread.h"
#include "common/io/accept_backoff.h"
#include "pageserver/format.h"
#include "pageserver/server/page_requests.h"
#include "pageserver/tenant/progress.h"
#include "pageserver/server/request_reader.h"
#include "common/pg/page/page.h"
#include "common/wire/term_range.h"
#include "common/io/sandbox_port.h"
#include "pageserver/server/time_slice.h"
#include <unistd.h>

namespace helium::pageserver {

using wire::ClientMessage;

struct PageServiceServer::Connection {
  Connection(Fd socket, Clock::duration timeout) : output(std::move(socket), timeout) {}
  OutputQueue output;
  RequestReader input{output.channel()};
  Bytes pending_output;  // Responses that the connection's own thread produced. It sends them before it blocks.
  wire::Hello hello;
  pid_t sandbox = 0;           // See accept_tcp_or_sandbox().
  uint32_t counted_shard = 0;  // See is_at_sandbox_limit(). The server's mutex protects it.
  std::optional<auth::TokenWatch> token_watch;
  std::shared_ptr<Timeline> timeline;  // Set by the handshake.
  std::shared_ptr<void> reservation;   // Counts the connection in its tenant's account.
  std::thread thread;
  std::atomic<bool> is_established{false};
  std::atomic<bool> ended{false};
  // True once the client's term history is known to agree with the timeline's for good. check_history() then returns at
  // once.
  mutable std::atomic<bool> has_same_history{false};
  bool is_registered_primary = false;  // True if the connection is registered as a primary in its timeline's Fence.

  Mutex in_flight_mutex;
  CondVar request_finished;
  int in_flight GUARDED_BY(in_flight_mutex) = 0;
  bool closing GUARDED_BY(in_flight_mutex) = false;
  // Waits until another request may be in flight, and reserves queue space for its response. Returns false if the
  // connection has ended.
  bool begin_request(size_t response_bytes) {
    {
      MutexLock lock(in_flight_mutex);
      request_finished.wait(lock, [this]() REQUIRES(in_flight_mutex) { return closing || in_flight < kMaxInFlight; });
      if (closing) return false;
      ++in_flight;
    }
    if (output.reserve(response_bytes)) return true;
    end_request(0);
    return false;
  }
  void end_request(size_t response_bytes) {
    if (response_bytes > 0) output.release(response_bytes);
    MutexLock lock(in_flight_mutex);
    --in_flight;
    request_finished.notify_all();
  }
  void close() {
    {
      MutexLock lock(in_flight_mutex);
      closing = true;
      request_finished.notify_all();
    }
    output.close();
  }

  bool is_superseded() const { return hello.primary && hello.term > 0 && timeline->fence().latest_term() > hello.term; }
  // Returns true if the timeline was closed, for example for a rebuild. The client then reconnects to the new timeline.
  bool is_timeline_closed() const { return timeline->is_closed(); }
  Status check_history() const {
    if (hello.history.empty() || has_same_history.load(std::memory_order_relaxed)) return {};
    HELIUM_ASSIGN(const bool is_final, timeline->check_primary_history(hello.history));
    if (is_final) has_same_history.store(true, std::memory_order_relaxed);
    return {};
  }
  Status check_may_serve() const {
    HELIUM_TRY(check_history());
    if (is_superseded()) return fail(fenced_error());
    return is_timeline_closed() ? fail(closed_error()) : Status();
  }
  Error closed_error() const {
    return {ErrorCode::kUnavailable, fmt::format("timeline {} was closed on the pageserver, and the client must "
                                                 "reconnect",
                                                 hello.timeline.timeline)};
  }
  Error fenced_error() const {
    return {ErrorCode::kFenced, fmt::format("term {} of timeline {} was superseded by term {}", hello.term,
                                            hello.timeline.timeline, timeline->fence().latest_term())};
  }
};

struct PageServiceServer::Request {
  ClientMessage message;
  Clock::time_point arrived = Clock::now();
  Clock::duration waited{};  // The time spent waiting for WAL.
  Status wait_status{};      // The result of waiting for WAL.
};

// A request that was handed to a thread pool. Destroying the job lets the connection's thread accept another request.
struct PageServiceServer::Job {
  std::shared_ptr<Connection> connection;
  Request request;
  size_t response_bytes = 0;  // The space reserved in the output queue.

  ~Job() { connection->end_request(response_bytes); }
};

size_t PageServiceServer::default_connections_max() {
  return std::max(1000L, std::min(static_cast<long>(layer::own_machine_size().memory_bytes / (4 << 20)),
                                  sysconf(_SC_OPEN_MAX) / 4));
}

PageServiceServer::PageServiceServer(Tenants& tenants, std::shared_ptr<Metrics> metrics, Clock::duration timeout,
                                     size_t connections_max)
    : tenants_(tenants), metrics_(std::move(metrics)), timeout_(timeout), connections_max_(connections_max) {}

PageServiceServer::~PageServiceServer() { stop(); }

Status PageServiceServer::start(const HostPort& address) {
  HELIUM_ASSIGN(listener_, tcp_listen(address));
  sandbox_listener_ = listen_for_sandboxes(address);
  HELIUM_TRY(sender_.start());
  acceptor_ = std::thread([this] { accept_loop(); });
  sweeper_ = std::thread([this] { sweep_loop(); });
  return {};
}

uint16_t PageServiceServer::port() const { return local_port(listener_); }

void PageServiceServer::stop() {
  {
    MutexLock lock(mutex_);
    if (stopping_) return;
    stopping_ = true;
    changed_.notify_all();
  }
  if (listener_) shutdown_socket(listener_);
  if (acceptor_.joinable()) acceptor_.join();
  sandbox_listener_.reset();
  if (sweeper_.joinable()) sweeper_.join();
  // The acceptor and sweeper threads, which alone change connections_, have ended, so it can be used without mutex_.
  // Locking mutex_ here would deadlock, because the connection threads that are joined below take it.
  mutex_.assume_held();
  for (const auto& connection : connections_) connection->close();
  for (TenantThreadPool* pool : {&read_pool_, &list_pool_, &remote_read_pool_, &remote_list_pool_}) pool->stop();
  for (const auto& connection : connections_)
    if (connection->thread.joinable()) connection->thread.join();
  connections_.clear();
  sender_.stop();
}

bool PageServiceServer::is_at_sandbox_limit(pid_t sandbox, uint32_t shard_number) const {
  const auto counts = [&](const std::shared_ptr<Connection>& each) {
    return each->sandbox == sandbox && each->counted_shard == shard_number && !each->ended;
  };
  return sandbox != 0 && std::ranges::count_if(connections_, counts) >= kConnectionsPerSandboxMax;
}

void PageServiceServer::accept_loop() {
  AcceptBackoff backoff;
  while (true) {
    pid_t sandbox = 0;
    auto socket = accept_tcp_or_sandbox(listener_, sandbox_listener_, sandbox);
    if (!socket && socket.error().code != ErrorCode::kClosed) backoff.failed("page service", socket.error());
    MutexLock lock(mutex_);
    if (stopping_) return;
    if (!socket) {
      if (socket.error().code == ErrorCode::kClosed) return;
      continue;
    }
    backoff.succeeded("page service");
    // At the connection limit, reject the client. Its socket is closed when it goes out of scope.
    if (connections_.size() >= connections_max_) continue;
    if (is_at_sandbox_limit(sandbox, 0)) continue;
    // TCP keepalives detect a compute that has vanished, which would otherwise stay registered as a primary forever.
    enable_keepalive(*socket);
    auto connection = std::make_shared<Connection>(std::move(*socket), timeout_);
    connection->sandbox = sandbox;
    auto thread = start_thread([this, connection] {
      metrics_->count_connection(1);
      serve(connection);
      if (connection->is_registered_primary) connection->timeline->fence().remove_primary(connection->hello.term);
      metrics_->count_connection(-1);
      connection->output.drain();
      connection->reservation.reset();
      connection->ended = true;
    });
    if (!thread) {
      log::warn("connection refused", {{"port", "page service"}, {"error", thread.error()}});
      continue;
    }
    connection->thread = std::move(*thread);
    connections_.push_back(connection);
  }
}

void PageServiceServer::send(const std::shared_ptr<Connection>& connection, Bytes frame) {
  if (connection->output.push(std::move(frame)))
    sender_.watch(std::shared_ptr<OutputQueue>(connection, &connection->output));
}

namespace {

// The most pages of a request that is served on the connection's own thread. A larger request goes to a thread pool,
// because it would delay the connection's next requests.
constexpr size_t kMaxInlinePages = 16;
constexpr size_t kMaxPendingOutputBytes = 192 << 10;

Metrics::Request kind_of(const ClientMessage& message) {
  if (std::holds_alternative<wire::GetPagesRequest>(message)) return Metrics::Request::kGetPages;
  if (std::holds_alternative<wire::RelInfoRequest>(message)) return Metrics::Request::kRelInfo;
  if (std::holds_alternative<wire::ListRelsRequest>(message)) return Metrics::Request::kListRels;
  return std::holds_alternative<wire::ListSlruRequest>(message) ? Metrics::Request::kListSlru
                                                                : Metrics::Request::kBootstrap;
}

bool is_list(const ClientMessage& message) {
  return kind_of(message) != Metrics::Request::kGetPages && kind_of(message) != Metrics::Request::kRelInfo;
}

bool can_serve_inline(const ClientMessage& message) {
  const auto* pages = std::get_if<wire::GetPagesRequest>(&message);
  return pages ? pages->blknos.size() <= kMaxInlinePages : !is_list(message);
}

uint64_t request_id_of(const ClientMessage& message) {
  return std::visit(
      [](const auto& m) -> uint64_t {
        if constexpr (requires { m.request_id; })
          return m.request_id;
        else
          return 0;
      },
      message);
}

// Returns an upper bound for the size of the response. A response of unknown size is assigned half of the queue.
size_t max_response_bytes(const ClientMessage& message) {
  constexpr size_t kSmall = 1024, kPerPage = pg::kBlockSize + kSmall;
  if (const auto* pages = std::get_if<wire::GetPagesRequest>(&message))
    return std::min(kSmall + pages->blknos.size() * kPerPage, OutputQueue::kMaxBytes);
  return std::holds_alternative<wire::RelInfoRequest>(message) ? kSmall : OutputQueue::kMaxBytes / 2;
}

// Returns the LSN that must be readable before the request can be served.
Lsn needed_lsn(const ClientMessage& message) {
  return std::visit(
      [](const auto& m) -> Lsn {
        if constexpr (requires { m.at; })
          return m.at.not_modified_since;
        else if constexpr (requires { m.wal_source; } || requires { m.cursor; })
          return m.lsn;
        else
          return Lsn();
      },
      message);
}

// Checks that the token permits this Hello. A compute's token allows only the range of terms assigned to that start of
// the compute, so a later start always has a higher term and supersedes it.
Status check_hello(const auth::Caller& caller, const wire::Hello& hello) {
  HELIUM_TRY(caller.authorize(hello.primary ? auth::Action::kWriteWal : auth::Action::kReadPages, hello.timeline));
  if (!caller.claims || caller.claims->role != auth::Role::kCompute) return {};
  return wire::TermRange::of_start(caller.claims->number).check(hello.primary ? hello.term : 0);
}

}  // namespace

void PageServiceServer::serve(const std::shared_ptr<Connection>& connection) {
  // A client that fails to start TLS gets no error response, because that would not be encrypted.
  if (!auth::accept_client(connection->output.channel(), std::chrono::seconds(10))) return;
  if (auto status = handshake(connection); !status) {
    if (status.error().code == ErrorCode::kClosed) return;
    log::info("page service client refused", {{"error", status.error()}});
    send(connection, encode_error_reply(0, std::move(status).error()));
    return;
  }
  TenantAccount& account = connection->timeline->store()->account();
  const AccountScope scope(account);
  TimeSliceChoice time_slice;
  while (true) {
    if (const auto slice = time_slice.update(account.used(Resource::kPagesServed), Clock::now()))
      set_time_slice(*slice);
    AccountScope::count_step();
    if (!connection->input.has_next() || connection->pending_output.size() >= kMaxPendingOutputBytes)
      flush_pending_output(connection);
    auto message = connection->input.next();
    if (!message) {
      flush_pending_output(connection);
      if (message.error().code == ErrorCode::kCorrupt)
        send(connection, encode_error_reply(0, std::move(message).error()));
      return;
    }
    on_request(connection, std::move(*message));
  }
}

Status PageServiceServer::handshake(const std::shared_ptr<Connection>& connection) {
  set_recv_timeout(connection->output.socket(), std::chrono::seconds(10));
  HELIUM_ASSIGN(ClientMessage message, connection->input.next());
  std::string token;
  if (const auto* name = std::get_if<wire::ClusterName>(&message)) {
    token = name->token;
    const Status same_cluster = check_same_cluster(own_cluster(), name->cluster, "this pageserver");
    // Read the Hello before reporting a wrong cluster. Closing the socket with unread data would reset the connection,
    // and the client might miss the error.
    HELIUM_ASSIGN(message, connection->input.next());
    HELIUM_TRY(same_cluster);
  }
  const auto* hello = std::get_if<wire::Hello>(&message);
  if (!hello) return fail(ErrorCode::kCorrupt, "the first message must be Hello");
  HELIUM_ASSIGN(const auth::Caller caller, auth::authenticate(token, connection->output.channel().peer()));
  HELIUM_TRY(check_hello(caller, *hello));
  connection->token_watch.emplace(caller, [&socket = connection->output.socket()] { shutdown_socket(socket); });
  HELIUM_ASSIGN(connection->timeline, tenants_.find(hello->shard(), hello->timeline.timeline));
  connection->hello = *hello;
  TenantAccount& account = connection->timeline->store()->account();
  connection->output.set_account(account.shared_from_this());
  {
    const MutexLock lock(mutex_);
    if (hello->shard_number != 0 && is_at_sandbox_limit(connection->sandbox, hello->shard_number))
      return fail(ErrorCode::kUnavailable, "the endpoint has too many connections to this shard");
    connection->counted_shard = hello->shard_number;
    connection->reservation = account.reserve_connection(connections_max_ - connections_.size());
  }
  if (!connection->reservation)
    return fail(ErrorCode::kUnavailable, "the project has its full share of the pageserver's connections",
                "Stop some of its endpoints.");
  // Without a token, the claimed term is trusted. An implausibly high term is rejected, because it would fence all
  // other computes.
  if (const uint64_t latest_term = connection->timeline->fence().latest_term();
      !caller.claims && hello->term > latest_term && hello->term - latest_term > wire::kHelloTermStep) {
    return fail(ErrorCode::kInvalid, fmt::format("term {} is implausibly high: the latest term of timeline {} is {}",
                                                 hello->term, hello->timeline.timeline, latest_term));
  }
  HELIUM_TRY(connection->check_history());
  if (hello->primary) {
    connection->timeline->fence().add_primary(hello->term);
    connection->is_registered_primary = true;
  }
  if (connection->is_superseded()) return fail(connection->fenced_error());
  connection->is_established = true;
  close_obsolete_connections();
  set_recv_timeout(connection->output.socket(), std::chrono::milliseconds(0));
  send(connection, encode(wire::HelloAck{static_cast<uint32_t>(connection->timeline->pg_version()),
                                         connection->timeline->readable_lsn()}));
  return {};
}

void PageServiceServer::flush_pending_output(const std::shared_ptr<Connection>& connection) {
  OutputQueue& output = connection->output;
  if (const size_t bytes = connection->pending_output.size(); bytes > 0 && output.reserve(bytes)) {
    if (output.push_copy(connection->pending_output)) sender_.watch(std::shared_ptr<OutputQueue>(connection, &output));
    output.release(bytes);
  }
  connection->pending_output.clear();
}

void PageServiceServer::on_request(const std::shared_ptr<Connection>& connection, ClientMessage message) {
  const uint64_t id = request_id_of(message);
  Request request{std::move(message)};
  std::optional<Bytes> frames;
  if (id == 0)
    frames = encode_error_reply(0, {ErrorCode::kInvalid, "the request id must not be 0"});
  else if (Status allowed = connection->check_may_serve(); !allowed)
    frames = encode_error_reply(id, std::move(allowed).error());
  else if (const auto* progress = std::get_if<wire::ProgressRequest>(&request.message))
    frames = encode(handle_progress(tenants_, *connection->timeline, *progress));
  else if (can_serve_inline(request.message) && needed_lsn(request.message) <= connection->timeline->readable_lsn())
    frames = try_serve_inline(*connection, request);
  if (frames)
    connection->pending_output.insert(connection->pending_output.end(), frames->begin(), frames->end());
  else
    dispatch_to_pool(connection, std::move(request));
}

std::optional<Bytes> PageServiceServer::try_serve_inline(const Connection& connection, const Request& request) {
  std::atomic<size_t>& inline_count = inline_requests_[connection.hello.timeline.tenant.bytes.back()];
  std::optional<Bytes> frames;
  if (++inline_count <= reads_per_tenant_) frames = build_response(connection, request, layer::ReadTier::kMemory);
  --inline_count;
  return frames;
}

void PageServiceServer::dispatch_to_pool(const std::shared_ptr<Connection>& connection, Request request) {
  flush_pending_output(connection);
  const size_t response_bytes = max_response_bytes(request.message);
  if (!connection->begin_request(response_bytes)) return;
  auto job = std::make_shared<Job>();
  job->connection = connection;
  job->response_bytes = response_bytes;
  job->request = std::move(request);
  if (const auto* bootstrap = std::get_if<wire::BootstrapRequest>(&job->request.message))
    if (const auto source = parse_host_port(bootstrap->wal_source);
        source && auth::is_safekeeper_address(bootstrap->wal_source))
      tenants_.hint_source(connection->timeline->shard_id(), connection->hello.timeline.timeline, *source,
                           bootstrap->lsn);
  const auto wait_start = Clock::now();
  connection->timeline->when_readable(
      needed_lsn(job->request.message), wait_start + kWalWaitTimeout, [this, job, wait_start](Status wait) {
        job->request.waited = Clock::now() - wait_start;
        job->request.wait_status = std::move(wait);
        submit(is_list(job->request.message) ? list_pool_ : read_pool_, job, layer::ReadTier::kDisk);
      });
}

void PageServiceServer::submit(TenantThreadPool& pool, const std::shared_ptr<Job>& job, layer::ReadTier tier) {
  pool.submit(job->connection->hello.timeline.tenant, [this, job, tier] {
    if (job->connection->output.closed()) return;
    const AccountScope scope(job->connection->timeline->store()->account());
    if (auto frames = build_response(*job->connection, job->request, tier))
      send(job->connection, std::move(*frames));
    else
      submit(is_list(job->request.message) ? remote_list_pool_ : remote_read_pool_, job, layer::ReadTier::kObjectStore);
  });
}

Result<Bytes> PageServiceServer::execute_request(const Connection& connection, const ClientMessage& message,
                                                 Lsn oldest_lsn, const layer::ReadTierLimit& limit,
                                                 bool& has_failed_pages) {
  const Timeline& timeline = *connection.timeline;
  // A primary's read LSN may fall behind the GC cutoff (`oldest_lsn`) while its request is in flight. Reading at the
  // cutoff is then correct, because the primary could have sent the request a moment later with a later LSN.
  const auto lsn_of = [&](const auto& request) {
    return std::min(std::max(request.at.read_lsn, connection.hello.primary ? oldest_lsn : Lsn()),
                    timeline.readable_lsn());
  };
  if (const auto* pages = std::get_if<wire::GetPagesRequest>(&message)) {
    auto result = handle_get_pages(timeline, *pages, lsn_of(*pages));
    if (!limit.was_exceeded())
      metrics_->count_pages(pages->blknos.size(), result ? result->redo_failed : 0,
                            result ? result->failed : pages->blknos.size());
    if (!result) return fail(std::move(result).error());
    if (!limit.was_exceeded()) timeline.store()->account().add(Resource::kPagesServed, pages->blknos.size());
    has_failed_pages = result->failed > 0;
    return std::move(result->frame);
  }
  if (const auto* info = std::get_if<wire::RelInfoRequest>(&message))
    return handle_rel_info(timeline, *info, lsn_of(*info));
  if (const auto* rels = std::get_if<wire::ListRelsRequest>(&message))
    return handle_list_rels(timeline, *rels, lsn_of(*rels));
  if (const auto* slru = std::get_if<wire::ListSlruRequest>(&message))
    return handle_list_slru(timeline, *slru, lsn_of(*slru));
  if (const auto* bootstrap = std::get_if<wire::BootstrapRequest>(&message)) {
    if (connection.hello.primary) {
      if (const auto tenant = tenants_.tenant(timeline.shard_id())) HELIUM_TRY((*tenant)->check_primary_may_start());
      HELIUM_TRY(timeline.check_primary_start(bootstrap->lsn));
    }
    if (connection.hello.shard_number == 0) return handle_bootstrap(timeline, *bootstrap);
    return encode(wire::ProgressReply{.request_id = bootstrap->request_id, .received_lsn = timeline.last_record_lsn()});
  }
  if (const auto* files = std::get_if<wire::BootstrapFilesRequest>(&message))
    return handle_bootstrap_files(timeline, *files);
  return fail(ErrorCode::kInvalid, "unexpected Hello message after the handshake");
}

std::optional<Bytes> PageServiceServer::build_response(const Connection& connection, const Request& request,
                                                       layer::ReadTier tier) {
  const layer::TimelineStore& store = *connection.timeline->store();
  layer::ReadTierLimit limit(tier);
  bool has_failed_pages = false;
  const auto reply = [&]() -> Result<Bytes> {
    HELIUM_TRY(request.wait_status);
    HELIUM_TRY(connection.check_may_serve());
    while (true) {
      const Lsn cutoff_lsn = store.gc_cutoff_lsn();
      Result<Bytes> frame = execute_request(connection, request.message, cutoff_lsn, limit, has_failed_pages);
      if (cutoff_lsn == store.gc_cutoff_lsn()) return frame;
    }
  };
  Result<Bytes> frame = reply();
  if (limit.was_exceeded()) return std::nullopt;
  // The tenant's new owner may have removed the layer, which is not corruption. In that case stop the tenant, so that
  // the client moves to the new owner.
  if (tier == layer::ReadTier::kObjectStore && (frame ? has_failed_pages : !is_retryable(frame.error())))
    if (const auto tenant = tenants_.tenant(connection.timeline->shard_id())) (*tenant)->stop_if_lost();
  // Check again that this client may be served. During the read, a newer primary may have taken over and its changes
  // may be in the result, or layers may have been removed.
  if (Status allowed = connection.check_may_serve(); !allowed) frame = fail(std::move(allowed).error());
  const uint64_t id = request_id_of(request.message);
  if (frame) frame = wire::frames_of_reply(std::move(*frame), id);
  metrics_->count_request(kind_of(request.message), Clock::now() - request.arrived, request.waited);
  return frame ? std::move(*frame) : encode_error_reply(id, std::move(frame).error());
}

void PageServiceServer::sweep_loop() {
  MutexLock lock(mutex_);
  while (!stopping_) {
    changed_.wait_for(lock, std::chrono::milliseconds(100));
    std::list<std::shared_ptr<Connection>> ended;
    for (auto it = connections_.begin(); it != connections_.end();) {
      const auto next = std::next(it);
      if ((*it)->ended) ended.splice(ended.end(), connections_, it);
      it = next;
    }
    lock.unlock();
    for (const auto& connection : ended) connection->thread.join();
    ended.clear();
    close_obsolete_connections();
    lock.lock();
  }
}

void PageServiceServer::close_obsolete_connections() {
  std::vector<std::shared_ptr<Connection>> obsolete;
  {
    MutexLock lock(mutex_);
    for (const auto& connection : connections_)
      if (connection->is_established && !connection->ended &&
          (connection->is_superseded() || connection->is_timeline_closed()))
        obsolete.push_back(connection);
  }
  for (const auto& connection : obsolete) {
    if (!connection->is_established.exchange(false)) continue;  // Another thread is already notifying this client.
    if (!connection->is_superseded()) {
      send(connection, encode_error_reply(0, connection->closed_error()));
      connection->output.finish();
      continue;
    }
    log::info("page service client fenced", {{"timeline", to_string(connection->hello.timeline)},
                                             {"term", connection->hello.term},
                                             {"latest_term", connection->timeline->fence().latest_term()}});
    send(connection, encode_error_reply(0, connection->fenced_error()));
    connection->output.finish();
  }
}

}  // namespace helium::pageserver
