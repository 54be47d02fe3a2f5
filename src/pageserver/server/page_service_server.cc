#include "pageserver/server/page_service_server.h"

#include <atomic>

#include "common/auth/identity.h"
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

namespace helium::pageserver {

using wire::ClientMessage;

struct PageServiceServer::Connection {
  Connection(Fd socket, Clock::duration patience) : output(std::move(socket), patience) {}
  OutputQueue output;
  RequestReader input{output.socket()};
  Bytes gathered;  // Responses that the connection's own thread produced. It sends them before it blocks.
  wire::Hello hello;
  std::optional<auth::TokenWatch> watch;
  std::shared_ptr<Timeline> timeline;  // Set by the handshake.
  std::thread thread;
  std::atomic<bool> greeted{false};
  std::atomic<bool> ended{false};
  mutable std::atomic<bool> has_same_history{false};  // Set once the history check is final, so that reads can skip it.
  bool is_counted = false;  // True if the connection is registered as a primary in its timeline's Fence.

  Mutex flight_mutex;
  CondVar landed;
  int in_flight GUARDED_BY(flight_mutex) = 0;
  bool closing GUARDED_BY(flight_mutex) = false;
  // Waits until another request may be in flight, and reserves queue space for its response. Returns false if the
  // connection has ended.
  bool take_off(size_t answer_bytes) {
    {
      MutexLock lock(flight_mutex);
      landed.wait(lock, [this]() REQUIRES(flight_mutex) { return closing || in_flight < kMaxInFlight; });
      if (closing) return false;
      ++in_flight;
    }
    if (output.reserve(answer_bytes)) return true;
    land(0);
    return false;
  }
  void land(size_t answer_bytes) {
    if (answer_bytes > 0) output.release(answer_bytes);
    MutexLock lock(flight_mutex);
    --in_flight;
    landed.notify_all();
  }
  void close() {
    {
      MutexLock lock(flight_mutex);
      closing = true;
      landed.notify_all();
    }
    output.close();
  }

  bool is_superseded() const {
    return hello.primary && hello.term > 0 && timeline->fence().latest_term() > hello.term;
  }
  // Returns true if the timeline was closed, for example for a rebuild. The client then reconnects to the new timeline.
  bool is_stale() const { return timeline->is_closed(); }
  Status check_history() const {
    if (hello.history.empty() || has_same_history.load(std::memory_order_relaxed)) return {};
    HELIUM_ASSIGN(const bool is_final, timeline->check_primary_history(hello.history));
    if (is_final) has_same_history.store(true, std::memory_order_relaxed);
    return {};
  }
  Status check_wanted() const {
    HELIUM_TRY(check_history());
    if (is_superseded()) return fail(fenced());
    return is_stale() ? fail(stale()) : Status();
  }
  Error stale() const {
    return {ErrorCode::kUnavailable, fmt::format("timeline {} was closed on the pageserver, and the client must "
                                                 "reconnect", hello.timeline.timeline)};
  }
  Error fenced() const {
    return {ErrorCode::kFenced, fmt::format("term {} of timeline {} was superseded by term {}", hello.term,
                                            hello.timeline.timeline, timeline->fence().latest_term())};
  }
};

struct PageServiceServer::Request {
  ClientMessage message;
  Clock::time_point arrived = Clock::now();
  Clock::duration waited{};  // The time spent waiting for WAL.
  Status wait{};             // The result of waiting for WAL.
};

// A request that was handed to a thread pool. Destroying the job lets the connection's thread accept another request.
struct PageServiceServer::Job {
  std::shared_ptr<Connection> connection;
  Request request;
  size_t answer_bytes = 0;  // The space reserved in the output queue.

  ~Job() { connection->land(answer_bytes); }
};

PageServiceServer::PageServiceServer(Tenants& tenants, std::shared_ptr<Metrics> metrics, Clock::duration patience)
    : tenants_(tenants), metrics_(std::move(metrics)), patience_(patience) {}

PageServiceServer::~PageServiceServer() { stop(); }

Status PageServiceServer::start(const HostPort& address) {
  HELIUM_ASSIGN(listener_, tcp_listen(address));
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
  if (sweeper_.joinable()) sweeper_.join();
  // The two threads that change connections_ have ended. The lock must not be held here, because the connections'
  // threads take it.
  mutex_.assume_held();
  for (const auto& connection : connections_) connection->close();
  for (FairLane* lane : {&reads_, &lists_, &fetches_, &list_fetches_}) lane->stop();
  for (const auto& connection : connections_)
    if (connection->thread.joinable()) connection->thread.join();
  connections_.clear();
  sender_.stop();
}

void PageServiceServer::accept_loop() {
  AcceptBackoff backoff;
  while (true) {
    auto socket = tcp_accept(listener_);
    if (!socket && socket.error().code != ErrorCode::kClosed) backoff.failed("page service", socket.error());
    MutexLock lock(mutex_);
    if (stopping_) return;
    if (!socket) {
      if (socket.error().code == ErrorCode::kClosed) return;
      continue;
    }
    backoff.succeeded("page service");
    if (connections_.size() >= kMaxConnections) continue;  // This closes the socket.
    notice_dead_peers(*socket);  // A vanished compute must not count as a primary forever.
    auto connection = std::make_shared<Connection>(std::move(*socket), patience_);
    auto thread = start_thread([this, connection] {
      metrics_->count_connection(1);
      serve(connection);
      if (connection->is_counted) connection->timeline->fence().remove_primary(connection->hello.term);
      metrics_->count_connection(-1);
      connection->output.drain();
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

constexpr size_t kQuickPages = 16;  // A larger request would delay the ones after it.
constexpr size_t kGatheredBytes = 192 << 10;

Metrics::Request kind_of(const ClientMessage& message) {
  if (std::holds_alternative<wire::GetPagesRequest>(message)) return Metrics::Request::kGetPages;
  if (std::holds_alternative<wire::RelInfoRequest>(message)) return Metrics::Request::kRelInfo;
  if (std::holds_alternative<wire::ListRelsRequest>(message)) return Metrics::Request::kListRels;
  return std::holds_alternative<wire::ListSlruRequest>(message) ? Metrics::Request::kListSlru : Metrics::Request::kBootstrap;
}

bool is_list(const ClientMessage& message) {
  return kind_of(message) != Metrics::Request::kGetPages && kind_of(message) != Metrics::Request::kRelInfo;
}

bool is_quick(const ClientMessage& message) {
  const auto* pages = std::get_if<wire::GetPagesRequest>(&message);
  return pages ? pages->blknos.size() <= kQuickPages : !is_list(message);
}

uint64_t id_of(const ClientMessage& message) {
  return std::visit(
      [](const auto& m) -> uint64_t {
        if constexpr (requires { m.request_id; }) return m.request_id;
        else return 0;
      },
      message);
}

// Returns an upper bound for the size of the response. A response of unknown size is assigned half of the queue.
size_t largest_answer(const ClientMessage& message) {
  constexpr size_t kSmall = 1024, kPerPage = pg::kBlockSize + kSmall;
  if (const auto* pages = std::get_if<wire::GetPagesRequest>(&message))
    return std::min(kSmall + pages->blknos.size() * kPerPage, OutputQueue::kMaxBytes);
  return std::holds_alternative<wire::RelInfoRequest>(message) ? kSmall : OutputQueue::kMaxBytes / 2;
}

// Returns the LSN that must be readable before the request can be served.
Lsn needed_lsn(const ClientMessage& message) {
  return std::visit(
      [](const auto& m) -> Lsn {
        if constexpr (requires { m.at; }) return m.at.not_modified_since;
        else if constexpr (requires { m.wal_source; } || requires { m.cursor; }) return m.lsn;
        else return Lsn();
      },
      message);
}

// Checks that the token permits this Hello. A primary's token allows only the terms of its own start, so that it can be
// fenced. Any other token must not allow a client to fence primaries.
Status check_hello(const auth::Caller& caller, const wire::Hello& hello) {
  HELIUM_TRY(caller.may(hello.primary ? auth::Action::kWriteWal : auth::Action::kReadPages, hello.timeline));
  if (!caller.claims || caller.claims->role != auth::Role::kCompute) return {};
  return wire::TermRange::of_start(caller.claims->number).check(hello.primary ? hello.term : 0);
}

}  // namespace

void PageServiceServer::serve(const std::shared_ptr<Connection>& connection) {
  if (auto greeted = greet(connection); !greeted) {
    if (greeted.error().code == ErrorCode::kClosed) return;
    log::info("page service client refused", {{"error", greeted.error()}});
    send(connection, encode_error_reply(0, std::move(greeted).error()));
    return;
  }
  while (true) {
    if (!connection->input.has_next() || connection->gathered.size() >= kGatheredBytes) send_gathered(connection);
    auto message = connection->input.next();
    if (!message) {
      send_gathered(connection);
      if (message.error().code == ErrorCode::kCorrupt)
        send(connection, encode_error_reply(0, std::move(message).error()));
      return;
    }
    on_request(connection, std::move(*message));
  }
}

Status PageServiceServer::greet(const std::shared_ptr<Connection>& connection) {
  set_recv_timeout(connection->output.socket(), std::chrono::seconds(10));
  HELIUM_ASSIGN(ClientMessage message, connection->input.next());
  std::string token;
  if (const auto* name = std::get_if<wire::ClusterName>(&message)) {
    token = name->token;
    const Status same = check_same_cluster(own_cluster(), name->cluster, "this pageserver");
    // Closing the socket with unread data would reset the connection.
    HELIUM_ASSIGN(message, connection->input.next());
    HELIUM_TRY(same);
  }
  const auto* hello = std::get_if<wire::Hello>(&message);
  if (!hello) return fail(ErrorCode::kCorrupt, "the first message must be Hello");
  HELIUM_ASSIGN(const auth::Caller caller, auth::authenticate(token));
  HELIUM_TRY(check_hello(caller, *hello));
  connection->watch.emplace(caller, [&socket = connection->output.socket()] { shutdown_socket(socket); });
  HELIUM_ASSIGN(connection->timeline, tenants_.find(hello->timeline));
  connection->hello = *hello;
  // Without a token, the claimed term is trusted. An implausibly high term is rejected, because it would fence all
  // other computes.
  if (const uint64_t known = connection->timeline->fence().latest_term();
      !caller.claims && hello->term > known && hello->term - known > wire::kGreetedTermStep) {
    return fail(ErrorCode::kInvalid, fmt::format("term {} is implausibly high: the latest term of timeline {} is {}", hello->term,
                                                 hello->timeline.timeline, known));
  }
  HELIUM_TRY(connection->check_history());
  if (hello->primary) {
    connection->timeline->fence().add_primary(hello->term);
    connection->is_counted = true;
  }
  if (connection->is_superseded()) return fail(connection->fenced());
  connection->greeted = true;
  end_unwanted();
  set_recv_timeout(connection->output.socket(), std::chrono::milliseconds(0));
  send(connection, encode(wire::HelloAck{static_cast<uint32_t>(connection->timeline->pg_version()),
                                         connection->timeline->readable_lsn()}));
  return {};
}

void PageServiceServer::send_gathered(const std::shared_ptr<Connection>& connection) {
  OutputQueue& output = connection->output;
  if (const size_t bytes = connection->gathered.size(); bytes > 0 && output.reserve(bytes)) {
    if (output.push_copy(connection->gathered)) sender_.watch(std::shared_ptr<OutputQueue>(connection, &output));
    output.release(bytes);
  }
  connection->gathered.clear();
}

void PageServiceServer::on_request(const std::shared_ptr<Connection>& connection, ClientMessage message) {
  const uint64_t id = id_of(message);
  Request request{std::move(message)};
  std::optional<Bytes> frames;
  if (id == 0) frames = encode_error_reply(0, {ErrorCode::kInvalid, "the request id must not be 0"});
  else if (Status wanted = connection->check_wanted(); !wanted) frames = encode_error_reply(id, std::move(wanted).error());
  else if (const auto* progress = std::get_if<wire::ProgressRequest>(&request.message))
    frames = encode(answer_progress(tenants_, *connection->timeline, *progress));
  else if (is_quick(request.message) && needed_lsn(request.message) <= connection->timeline->readable_lsn())
    frames = answer_at_once(*connection, request);
  if (frames) connection->gathered.insert(connection->gathered.end(), frames->begin(), frames->end());
  else hand_over(connection, std::move(request));
}

std::optional<Bytes> PageServiceServer::answer_at_once(const Connection& connection, const Request& request) {
  std::atomic<size_t>& answering = answering_at_once_[connection.hello.timeline.tenant.bytes.back()];
  std::optional<Bytes> frames;
  if (++answering <= reads_per_tenant_) frames = answer(connection, request, layer::Reach::kMemory);
  --answering;
  return frames;
}

void PageServiceServer::hand_over(const std::shared_ptr<Connection>& connection, Request request) {
  send_gathered(connection);
  const size_t answer_bytes = largest_answer(request.message);
  if (!connection->take_off(answer_bytes)) return;
  auto job = std::make_shared<Job>();
  job->connection = connection;
  job->answer_bytes = answer_bytes;
  job->request = std::move(request);
  if (const auto* bootstrap = std::get_if<wire::BootstrapRequest>(&job->request.message))
    if (const auto source = parse_host_port(bootstrap->wal_source); source && auth::is_safekeeper_address(bootstrap->wal_source))
      tenants_.hint_source(connection->hello.timeline, *source, bootstrap->lsn);
  const auto since = Clock::now();
  connection->timeline->when_readable(needed_lsn(job->request.message), since + kLongestWait, [this, job, since](Status wait) {
    job->request.waited = Clock::now() - since;
    job->request.wait = std::move(wait);
    submit(is_list(job->request.message) ? lists_ : reads_, job, layer::Reach::kDisk);
  });
}

void PageServiceServer::submit(FairLane& lane, const std::shared_ptr<Job>& job, layer::Reach reach) {
  lane.submit(job->connection->hello.timeline.tenant, [this, job, reach] {
    if (job->connection->output.closed()) return;
    if (auto frames = answer(*job->connection, job->request, reach)) send(job->connection, std::move(*frames));
    else submit(is_list(job->request.message) ? list_fetches_ : fetches_, job, layer::Reach::kObjectStore);
  });
}

Result<Bytes> PageServiceServer::read(const Connection& connection, const ClientMessage& message, Lsn oldest_lsn,
                                      const layer::ReachLimit& limit, bool& lacks_pages) {
  const Timeline& timeline = *connection.timeline;
  // The GC cutoff may overtake a primary's request. Reading at the cutoff is then correct, because the primary could
  // have sent the request a moment later with a later LSN.
  const auto lsn_of = [&](const auto& request) {
    return std::min(std::max(request.at.read_lsn, connection.hello.primary ? oldest_lsn : Lsn()), timeline.readable_lsn());
  };
  if (const auto* pages = std::get_if<wire::GetPagesRequest>(&message)) {
    auto answered = answer_get_pages(timeline, *pages, lsn_of(*pages));
    if (!limit.was_exceeded())
      metrics_->count_pages(pages->blknos.size(), answered ? answered->redo_refused : 0, answered ? answered->failed : pages->blknos.size());
    if (!answered) return fail(std::move(answered).error());
    lacks_pages = answered->failed > 0;
    return std::move(answered->frame);
  }
  if (const auto* info = std::get_if<wire::RelInfoRequest>(&message)) return answer_rel_info(timeline, *info, lsn_of(*info));
  if (const auto* rels = std::get_if<wire::ListRelsRequest>(&message)) return answer_list_rels(timeline, *rels, lsn_of(*rels));
  if (const auto* slru = std::get_if<wire::ListSlruRequest>(&message)) return answer_list_slru(timeline, *slru, lsn_of(*slru));
  if (const auto* bootstrap = std::get_if<wire::BootstrapRequest>(&message)) {
    if (connection.hello.primary) {
      if (const auto tenant = tenants_.tenant(timeline.id().tenant)) HELIUM_TRY((*tenant)->check_primary_may_start());
      HELIUM_TRY(timeline.check_primary_start(bootstrap->lsn));
    }
    return answer_bootstrap(timeline, *bootstrap, connection.hello.version < 2);
  }
  if (const auto* files = std::get_if<wire::BootstrapFilesRequest>(&message)) return answer_bootstrap_files(timeline, *files);
  return fail(ErrorCode::kInvalid, "unexpected Hello message after the handshake");
}

std::optional<Bytes> PageServiceServer::answer(const Connection& connection, const Request& request, layer::Reach reach) {
  const layer::TimelineStore& store = *connection.timeline->store();
  layer::ReachLimit limit(reach);
  bool lacks_pages = false;
  const auto reply = [&]() -> Result<Bytes> {
    HELIUM_TRY(request.wait);
    HELIUM_TRY(connection.check_wanted());
    while (true) {
      const Lsn cutoff_lsn = store.gc_cutoff_lsn();
      Result<Bytes> frame = read(connection, request.message, cutoff_lsn, limit, lacks_pages);
      if (cutoff_lsn == store.gc_cutoff_lsn()) return frame;
    }
  };
  Result<Bytes> frame = reply();
  if (limit.was_exceeded()) return std::nullopt;
  // The tenant's new owner may have removed the layer, which is not corruption. In that case stop the tenant, so that
  // the client moves to the new owner.
  if (reach == layer::Reach::kObjectStore && (frame ? lacks_pages : !may_pass(frame.error())))
    if (const auto tenant = tenants_.tenant(connection.hello.timeline.tenant)) (*tenant)->stop_if_lost();
  // Check again after the read. The result may contain a successor's changes, or layers may have been removed
  // meanwhile.
  if (Status wanted = connection.check_wanted(); !wanted) frame = fail(std::move(wanted).error());
  const uint64_t id = id_of(request.message);
  if (frame) frame = wire::frames_of_reply(std::move(*frame), id, connection.hello.version);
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
    end_unwanted();
    lock.lock();
  }
}

void PageServiceServer::end_unwanted() {
  std::vector<std::shared_ptr<Connection>> unwanted;
  {
    MutexLock lock(mutex_);
    for (const auto& connection : connections_)
      if (connection->greeted && !connection->ended && (connection->is_superseded() || connection->is_stale()))
        unwanted.push_back(connection);
  }
  for (const auto& connection : unwanted) {
    if (!connection->greeted.exchange(false)) continue;  // Another thread is already notifying this client.
    if (!connection->is_superseded()) {
      send(connection, encode_error_reply(0, connection->stale()));
      connection->output.finish();
      continue;
    }
    log::info("page service client fenced", {{"timeline", to_string(connection->hello.timeline)},
                                             {"term", connection->hello.term},
                                             {"latest_term", connection->timeline->fence().latest_term()}});
    send(connection, encode_error_reply(0, connection->fenced()));
    connection->output.finish();
  }
}

}  // namespace helium::pageserver
