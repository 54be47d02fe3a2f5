#include "compute/agent/pages/shard_connection.h"

#include <fmt/format.h>
#include <sys/socket.h>

#include <algorithm>
#include <cerrno>
#include <utility>

#include "common/auth/transport.h"
#include "common/base/log.h"
#include "common/base/threads/backoff.h"
#include "common/base/threads/mutex.h"
#include "common/base/threads/thread.h"

namespace helium::agent {
namespace {

using std::chrono::milliseconds;

constexpr Backoff kReconnectBackoff{milliseconds(5), milliseconds(500)};
constexpr milliseconds kConnectTimeout{2000};
constexpr milliseconds kHandshakeTimeout{2000};
// While the shard is moving, the client tries the other pageserver when one has been silent for this long.
constexpr milliseconds kSilenceTimeout{250};
constexpr Backoff kRequestBackoff{milliseconds(20), milliseconds(1000)};
constexpr size_t kReceiveBuffer = 64 * 1024;  // Initial size.
// The id of every request for the pageserver's ingest progress. One fixed id is enough, because only one such request
// is outstanding at a time. No read uses this id.
constexpr uint64_t kProgressRequestId = UINT64_MAX;

bool is_retryable_code(ErrorCode code) {
  return code == ErrorCode::kUnavailable || code == ErrorCode::kTimeout || code == ErrorCode::kCanceled;
}

Error outdated_route_error() { return {ErrorCode::kUnavailable, "the tenant has been split"}; }

bool is_permanent_refusal(ErrorCode code) {
  return code == ErrorCode::kNotFound || code == ErrorCode::kInvalid || code == ErrorCode::kUnsupportedVersion ||
         code == ErrorCode::kCorrupt;
}

Result<wire::ServerMessage> receive_message(auth::Channel& socket, Bytes& payload) {
  std::array<std::byte, wire::kFrameHeaderSize> head;
  HELIUM_TRY(socket.recv_exact(head));
  HELIUM_ASSIGN(const wire::FrameHeader header, wire::decode_frame_header(head));
  payload.resize(header.payload_size);
  HELIUM_TRY(socket.recv_exact(payload));
  return wire::decode_server_message(header.type, payload);
}

}  // namespace

ShardConnection::ShardConnection(Options options) : options_(std::move(options)) {
  reader_ = std::thread([this] { run_reader(); });
  sender_ = std::thread([this] { run_sender(); });
}

void ShardConnection::close(const Error& error) {
  {
    const MutexLock lock(mutex_);
    if (std::exchange(stopping_, true)) return;
    final_error_ = error;
    if (socket_) shutdown_socket(socket_->fd());
    changed_.notify_all();
  }
  fail_all(error);
}

void ShardConnection::join() {
  if (reader_.joinable()) reader_.join();
  if (sender_.joinable()) sender_.join();
  std::list<Attempt> attempts;
  {
    const MutexLock lock(mutex_);
    attempts.swap(attempts_);
  }
  for (Attempt& each : attempts)
    if (each.thread.joinable()) each.thread.join();
}

ShardConnection::Metrics& ShardConnection::Metrics::operator+=(const Metrics& other) {
  for (const auto field :
       {&Metrics::requests, &Metrics::responses, &Metrics::connects, &Metrics::retries, &Metrics::in_flight})
    this->*field += other.*field;
  return *this;
}

ShardConnection::Metrics ShardConnection::metrics() const {
  const MutexLock lock(mutex_);
  return Metrics{requests_, responses_.load(), connects_.load(), retries_.load(), pending_.size()};
}

std::optional<ShardConnection::OutstandingRequest> ShardConnection::oldest_outstanding() const {
  const MutexLock lock(mutex_);
  if (pending_.empty()) return std::nullopt;
  const Pending& oldest =
      std::ranges::min_element(pending_, {}, [](const auto& each) { return each.second.first_id; })->second;
  if (socket_)
    return OutstandingRequest{oldest.first_id, connected_to_, oldest.reason.empty() ? "no response" : oldest.reason};
  return OutstandingRequest{oldest.first_id, pageservers_.front(),
                            connect_error_.empty() ? "no connection" : "no connection: " + connect_error_};
}

void ShardConnection::set_pageservers(std::vector<HostPort> pageservers) {
  const MutexLock lock(mutex_);
  has_new_addresses_ |= pageservers_ != pageservers;
  pageservers_ = std::move(pageservers);
  disconnect_if_obsolete();
  if (socket_ && connected_to_ == pageservers_.front() && pageservers_.size() == 1) abandon_attempts();
  changed_.notify_all();
}

void ShardConnection::disconnect_if_obsolete() {
  if (socket_ && (stopping_ || std::ranges::count(pageservers_, connected_to_) == 0)) shutdown_socket(socket_->fd());
}

HostPort ShardConnection::pageserver() const {
  const MutexLock lock(mutex_);
  return socket_ ? connected_to_ : pageservers_.front();
}

wire::ProgressReply ShardConnection::progress() const {
  const MutexLock lock(mutex_);
  return socket_ && Clock::now() - progress_at_ < kProgressMaxAge ? progress_ : wire::ProgressReply();
}

// ---- Sending

void ShardConnection::request_progress(wire::ProgressRequest request) {
  request.request_id = kProgressRequestId;
  const MutexLock lock(mutex_);
  if (socket_ && std::exchange(may_request_progress_, false)) send_or_queue(wire::encode(request));
}

void ShardConnection::set_shard_count(uint32_t count) {
  std::vector<Callback> outdated;
  {
    const MutexLock lock(mutex_);
    shard_count_ = std::max(shard_count_, count);
    for (auto& [id, pending] : pending_)
      if (pending.shard_count < count) outdated.push_back(std::move(pending.done));
    std::erase_if(pending_, [count](const auto& each) { return each.second.shard_count < count; });
  }
  for (const Callback& done : outdated) done(fail(outdated_route_error()));
}

void ShardConnection::post(uint64_t id, Bytes frame, Callback done, const PageRetry& retry, uint32_t shard_count) {
  std::optional<Error> refused;
  {
    const MutexLock lock(mutex_);
    if (final_error_) {
      refused = final_error_;
    } else if (shard_count < shard_count_) {
      refused = outdated_route_error();
    } else {
      ++requests_;
      Pending& pending = pending_[id];
      pending.shard_count = shard_count;
      pending.done = std::move(done);
      pending.frame = std::move(frame);
      pending.first_id = retry.first_id != 0 ? retry.first_id : id;
      pending.reason = retry.reason;
      if (retry.delay.count() > 0) {
        pending.retry_at = Clock::now() + retry.delay;
        pending.waits_for_retry = true;
        changed_.notify_all();
      } else if (socket_) {
        send_or_queue(pending.frame);
      }
    }
  }
  if (refused) done(fail(std::move(*refused)));
}

// Sends from the caller's thread if that does not block, which saves one thread switch per page.
void ShardConnection::send_or_queue(ByteView frame) {
  if (!sender_busy_ && unsent_.empty()) {
    const Result<size_t> sent = socket_->send_nonblocking({frame});
    frame = frame.subspan(sent.value_or(0));
    if (!sent) {
      shutdown_socket(socket_->fd());  // The reader thread reconnects, and the frame is resent from pending_.
      return;
    }
  }
  if (frame.empty()) return;
  unsent_.insert(unsent_.end(), frame.begin(), frame.end());
  changed_.notify_all();
}

void ShardConnection::queue_due_retries() {
  const Clock::time_point now = Clock::now();
  for (auto& [id, pending] : pending_) {
    if (!pending.waits_for_retry || pending.retry_at > now) continue;
    pending.waits_for_retry = false;
    retries_.fetch_add(1, std::memory_order_relaxed);
    unsent_.insert(unsent_.end(), pending.frame.begin(), pending.frame.end());
  }
}

void ShardConnection::run_sender() {
  MutexLock lock(mutex_);
  while (!stopping_) {
    std::optional<Clock::time_point> next_retry;
    if (socket_) {
      queue_due_retries();
      for (const auto& [id, pending] : pending_) {
        if (pending.waits_for_retry) next_retry = std::min(next_retry.value_or(pending.retry_at), pending.retry_at);
      }
    }
    if (socket_ && pageservers_.size() > 1 && connected_to_ != pageservers_.back()) {
      leave_if_silent();
      next_retry = std::min(next_retry.value_or(Clock::time_point::max()), silence_check_.at + kSilenceTimeout);
    }
    if (!socket_ || unsent_.empty()) {
      if (next_retry) {
        changed_.wait_until(lock, *next_retry);
      } else {
        changed_.wait(lock);
      }
      continue;
    }
    const std::shared_ptr<auth::Channel> socket = socket_;
    const Bytes batch = std::exchange(unsent_, {});
    sender_busy_ = true;
    lock.unlock();
    if (Status sent = socket->send_all(batch); !sent) shutdown_socket(socket->fd());
    lock.lock();
    sender_busy_ = false;
  }
}

// ---- Receiving

ShardConnection::Attempt& ShardConnection::attempt_for(const HostPort& pageserver) {
  // A thread that has set its result needs the mutex no more, so it can be joined while the mutex is held.
  attempts_.remove_if([](Attempt& each) {
    if (each.is_abandoned && each.result && each.thread.joinable()) each.thread.join();
    return each.is_abandoned && each.result;
  });
  for (Attempt& each : attempts_)
    if (!each.is_abandoned && each.pageserver == pageserver) return each;
  Attempt& attempt = attempts_.emplace_back(Attempt{pageserver, Clock::now()});
  Result<std::thread> thread = start_thread([this, &attempt, pageserver] {
    Result<Connection> link = connect(pageserver);
    const MutexLock lock(mutex_);
    attempt.result = attempt.is_abandoned ? Connection() : std::move(link);
    changed_.notify_all();
  });
  if (thread)
    attempt.thread = std::move(*thread);
  else
    attempt.result = fail(thread.error());
  return attempt;
}

Result<ShardConnection::Connection> ShardConnection::take_result(Attempt& attempt) {
  attempt.is_abandoned = true;
  return std::exchange(*attempt.result, Connection());
}

void ShardConnection::abandon_attempts() {
  for (Attempt& each : attempts_) {
    each.is_abandoned = true;
    if (each.result) each.result = Connection();  // This closes its connection.
  }
}

// Closes the connection to the first pageserver if that has left a request without any response for kSilenceTimeout,
// and the second one has accepted a handshake. The client never leaves the second one for being slow. Otherwise it
// could alternate between the two without ever completing a long request.
void ShardConnection::leave_if_silent() {
  if (Clock::now() < silence_check_.at + kSilenceTimeout) return;
  const SilenceCheck now{Clock::now(), pending_.empty() ? 0 : pending_.begin()->first, responses_.load()};
  const SilenceCheck before = std::exchange(silence_check_, now);
  if (now.oldest_id == 0 || now.oldest_id != before.oldest_id || now.responses != before.responses)
    return abandon_attempts();
  Attempt& attempt = attempt_for(pageservers_.back());
  if (!attempt.result) return;
  if (*attempt.result) return shutdown_socket(socket_->fd());  // The reader thread takes the new connection.
  attempt.is_abandoned = true;
  attempt_for(pageservers_.back());
}

// Tries each pageserver in turn and returns the first connection. If all fail, it prefers to return a temporary error,
// so that the error is a permanent refusal only if every pageserver refused permanently. A fatal error, such as being
// fenced, is returned at once. An attempt that has no result in time continues, and the next call looks at it again.
Result<ShardConnection::Connection> ShardConnection::connect_any() {
  MutexLock lock(mutex_);
  if (std::exchange(has_new_addresses_, false)) {
    for (Attempt& each : attempts_) {
      if (std::ranges::count(pageservers_, each.pageserver) > 0) continue;
      each.is_abandoned = true;
      if (each.result) each.result = Connection();
    }
  }
  for (Attempt& each : attempts_)
    if (!each.is_abandoned && each.result && *each.result) return take_result(each);
  const std::vector<HostPort> pageservers = pageservers_;
  std::optional<Error> best_error;
  for (const HostPort& pageserver : pageservers) {
    Attempt& attempt = attempt_for(pageserver);
    const auto has_ended = [&]() REQUIRES(mutex_) { return attempt.result || stopping_ || has_new_addresses_; };
    if (pageservers.size() == 1)
      changed_.wait(lock, has_ended);
    else
      changed_.wait_until(lock, attempt.started_at + kSilenceTimeout, has_ended);
    if (stopping_) return fail(ErrorCode::kCanceled, "the compute is stopping");
    if (has_new_addresses_) return fail(ErrorCode::kUnavailable, "the pageserver's address has changed");
    Result<Connection> link = attempt.result ? take_result(attempt) : fail(ErrorCode::kTimeout, "no response yet");
    if (link || is_fatal(link.error())) return link;
    if (!best_error || is_permanent_refusal(best_error->code))
      best_error = std::move(link).error().context("pageserver at " + to_string(pageserver));
  }
  return fail(std::move(*best_error));
}

Result<ShardConnection::Connection> ShardConnection::connect(const HostPort& pageserver) {
  HELIUM_ASSIGN(auth::Channel socket, auth::connect_to_daemon(pageserver, auth::own_client_token(), kConnectTimeout));
  enable_keepalive(socket.fd());
  HELIUM_TRY(handshake(socket));
  return Connection{std::make_shared<auth::Channel>(std::move(socket)), pageserver};
}

Status ShardConnection::handshake(auth::Channel& socket) {
  set_recv_timeout(socket.fd(), kHandshakeTimeout);
  Bytes handshake_bytes;
  if (own_cluster().is_known() || auth::is_enabled())
    handshake_bytes = wire::encode(wire::ClusterName{own_cluster(), auth::own_client_token().token});
  const Bytes hello = wire::encode(options_.hello);
  handshake_bytes.insert(handshake_bytes.end(), hello.begin(), hello.end());
  HELIUM_TRY(socket.send_all(handshake_bytes));
  Bytes payload;
  HELIUM_ASSIGN(const wire::ServerMessage response, receive_message(socket, payload));
  if (const auto* error = std::get_if<wire::ErrorReply>(&response)) return fail(error->error);
  const auto* ack = std::get_if<wire::HelloAck>(&response);
  if (ack == nullptr) return fail(ErrorCode::kCorrupt, "the pageserver sent an unexpected response to the handshake");
  if (ack->pg_version != static_cast<uint32_t>(options_.pg_version)) {
    return fail(ErrorCode::kInvalid, fmt::format("the timeline uses PostgreSQL {}, but the endpoint uses PostgreSQL "
                                                 "{}",
                                                 ack->pg_version, options_.pg_version));
  }
  set_recv_timeout(socket.fd(), milliseconds(0));
  return {};
}

void ShardConnection::use_connection(const Connection& link) {
  const MutexLock lock(mutex_);
  socket_ = link.socket;
  connected_to_ = link.pageserver;
  may_request_progress_ = true;
  progress_ = {};
  silence_check_ = {};
  abandon_attempts();
  unsent_.clear();
  for (auto& [id, pending] : pending_) {
    pending.waits_for_retry = false;
    unsent_.insert(unsent_.end(), pending.frame.begin(), pending.frame.end());
  }
  disconnect_if_obsolete();
  was_connected_ = true;
  changed_.notify_all();
}

bool ShardConnection::wait_before_reconnect(milliseconds time) {
  MutexLock lock(mutex_);
  changed_.wait_for(lock, time, [&]() REQUIRES(mutex_) { return stopping_ || has_new_addresses_; });
  return !stopping_;
}

void ShardConnection::run_reader() {
  milliseconds backoff = kReconnectBackoff.first;
  bool has_logged = false;
  do {
    const Result<Connection> connection = connect_any();
    if (connection) {
      has_logged = false;
      backoff = kReconnectBackoff.first;
      connects_.fetch_add(1);
      const std::shared_ptr<auth::Channel>& socket = connection->socket;
      use_connection(*connection);
      connected_ = true;
      const Status ended = read_responses(*socket);
      connected_ = false;
      {
        // The sender thread may be in the middle of a frame on the old socket, so the socket is only shut down here,
        // not closed.
        shutdown_socket(socket->fd());
        MutexLock lock(mutex_);
        socket_.reset();
        connect_error_ = ended.error().full_text();
        changed_.notify_all();
      }
      if (is_fatal(ended.error())) return options_.on_fatal_error(ended.error());
      log::info("pageserver connection lost", {{"shard", options_.hello.shard_number},
                                               {"pageserver", to_string(connection->pageserver)},
                                               {"error", ended.error()}});
    } else {
      const Error& error = connection.error();
      if (is_fatal(error)) return options_.on_fatal_error(error);
      if (error.code == ErrorCode::kCanceled && !wait_before_reconnect(milliseconds(0))) return;
      bool first = false;
      {
        const MutexLock lock(mutex_);
        first = !was_connected_;
        connect_error_ = error.full_text();
      }
      if (first && options_.fails_if_refused && is_permanent_refusal(error.code)) fail_all(error);
      if (!has_logged) {
        log::info("could not connect to the pageserver, retrying",
                  {{"shard", options_.hello.shard_number}, {"error", error}});
        has_logged = true;
      }
    }
    backoff = kReconnectBackoff.next(backoff);
  } while (wait_before_reconnect(backoff));
}

// Reads and dispatches responses until the connection ends, and returns the reason as an error.
Status ShardConnection::read_responses(auth::Channel& socket) {
  Bytes buffer(kReceiveBuffer);
  wire::ReplyAssembler assembler;
  size_t begin = 0;
  size_t end = 0;
  while (true) {
    while (end - begin >= wire::kFrameHeaderSize) {
      const std::span<const std::byte, wire::kFrameHeaderSize> head(buffer.data() + begin, wire::kFrameHeaderSize);
      HELIUM_ASSIGN(const wire::FrameHeader header, wire::decode_frame_header(head));
      const size_t frame = wire::kFrameHeaderSize + header.payload_size;
      if (end - begin < frame) {
        if (frame > buffer.size()) buffer.resize(frame + kReceiveBuffer);
        break;
      }
      const ByteView payload(buffer.data() + begin + wire::kFrameHeaderSize, header.payload_size);
      HELIUM_ASSIGN(wire::ServerMessage received, wire::decode_server_message(header.type, payload));
      HELIUM_ASSIGN(const std::optional<wire::ServerMessage> message, assembler.add(std::move(received)));
      begin += frame;
      if (!message) continue;
      if (const auto* error = std::get_if<wire::ErrorReply>(&*message)) {
        if (is_fatal(error->error)) return fail(error->error);
        if (error->request_id == 0) return fail(error->error);
      }
      dispatch(*message);
    }
    std::memmove(buffer.data(), buffer.data() + begin, end - begin);
    end -= begin;
    begin = 0;
    HELIUM_ASSIGN(const size_t received_bytes, socket.recv_some(MutableByteView(buffer).subspan(end)));
    if (received_bytes == 0) return fail(ErrorCode::kClosed, "the pageserver closed the connection");
    end += received_bytes;
  }
}

void ShardConnection::retry_later(std::map<uint64_t, Pending>::iterator it) {
  Pending& pending = it->second;
  pending.retry_delay = kRequestBackoff.next(pending.retry_delay);
  pending.retry_at = Clock::now() + pending.retry_delay;
  pending.waits_for_retry = true;
  changed_.notify_all();
}

void ShardConnection::dispatch(const wire::ServerMessage& message) {
  Callback done;
  const auto* error = std::get_if<wire::ErrorReply>(&message);
  {
    const MutexLock lock(mutex_);
    if (wire::request_id_of(message) == kProgressRequestId) {
      const auto* progress = std::get_if<wire::ProgressReply>(&message);
      progress_ = progress != nullptr ? *progress : wire::ProgressReply();
      progress_at_ = Clock::now();
      may_request_progress_ = true;
      return;
    }
    const auto it = pending_.find(wire::request_id_of(message));
    if (it == pending_.end()) return;  // The request was sent twice, or has been routed again.
    if (error != nullptr && is_retryable_code(error->error.code)) {
      it->second.reason = error->error.message;
      return retry_later(it);
    }
    done = std::move(it->second.done);
    pending_.erase(it);
  }
  responses_.fetch_add(1, std::memory_order_relaxed);
  if (error != nullptr) {
    done(fail(error->error));
  } else {
    done(&message);
  }
}

bool ShardConnection::is_fatal(const Error& error) const {
  return error.code == ErrorCode::kFenced || (error.code == ErrorCode::kExists && options_.hello.primary);
}

void ShardConnection::fail_all(const Error& error) {
  std::map<uint64_t, Pending> failed;
  {
    const MutexLock lock(mutex_);
    failed.swap(pending_);
  }
  for (auto& [id, pending] : failed) pending.done(fail(error));
}

}  // namespace helium::agent
