#include "common/http/basic_server.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <netdb.h>
#include <strings.h>

#include <algorithm>
#include <boost/asio/basic_stream_socket.hpp>
#include <boost/asio/executor_work_guard.hpp>
#include <boost/asio/generic/stream_protocol.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/post.hpp>
#include <boost/asio/steady_timer.hpp>
#include <boost/beast/core/flat_buffer.hpp>
#include <boost/beast/http/parser.hpp>
#include <boost/beast/http/string_body.hpp>
#include <set>

#include "common/base/log.h"
#include "common/base/threads/thread.h"
#include "common/base/threads/thread_pool.h"
#include "common/http/target.h"

namespace helium::http {
namespace {

namespace asio = boost::asio;
namespace beast = boost::beast;
using boost::system::error_code;
using Clock = std::chrono::steady_clock;
using Executor = asio::io_context::executor_type;
using Protocol = asio::generic::stream_protocol;
using Socket = asio::basic_stream_socket<Protocol, Executor>;
using Timer = asio::basic_waitable_timer<Clock, asio::wait_traits<Clock>, Executor>;
using RequestParser = beast::http::request_parser<beast::http::string_body>;

constexpr size_t kReadBytes = 4096, kReadBytesMax = 64 << 10;
constexpr std::chrono::milliseconds kAcceptRetryInterval{100};
constexpr std::chrono::minutes kAcceptWarningInterval{1};
// A client that keeps the server waiting for longer than this counts as slow. The server may close its connection to
// free a descriptor when accept() fails, or when the server shuts down.
constexpr std::chrono::seconds kSlowClientThreshold{1};

// The state of one request on a connection. While the connection is in the phase kHandling, only a worker thread may
// access it.
struct Exchange {
  std::shared_ptr<void> large_body_admission;
  uint64_t large_body_bytes = 0;  // The Content-Length, if it exceeds Limits::max_body_bytes.
  RequestParser parser;
  size_t received_bytes = 0;
  std::optional<Request> request;  // Set as soon as the headers are complete.
  Status validity;                 // An error if the target or the headers are malformed.
  bool is_admitted = false;        // The headers have passed all checks.
  bool is_last = false;            // The connection closes after the response.
};

struct Connection {
  enum class Phase { kReceiving, kHandling, kSending, kDraining };

  explicit Connection(asio::io_context& io) : socket(io), timer(io) {}

  Socket socket;
  Timer timer;
  std::string peer;
  Phase phase = Phase::kReceiving;
  Clock::time_point phase_start;
  beast::flat_buffer input;
  std::optional<Exchange> exchange;
  std::string output;
  size_t sent_bytes = 0;
  bool has_received = false;
  bool is_within_machine = false, requires_tls = false;
  std::optional<TlsSession> tls;  // If set, `input` holds decrypted bytes and `output` holds encrypted ones.
};
using ConnectionPtr = std::shared_ptr<Connection>;
using Phase = Connection::Phase;

std::string numeric_host(const sockaddr_storage& address, socklen_t size) {
  char host[NI_MAXHOST] = "";
  if (address.ss_family != AF_UNIX) {
    ::getnameinfo(reinterpret_cast<const sockaddr*>(&address), size, host, sizeof(host), nullptr, 0, NI_NUMERICHOST);
  }
  return host;
}

// Fills in everything in `request` but the body. To prevent request smuggling, it returns an error for anything that a
// reverse proxy might interpret differently.
Status convert_headers(const RequestParser::value_type& message, Request& request) {
  request.method = message.method_string();
  bool has_repeated_header = false;
  for (const auto& field : message) {
    std::string name = field.name_string();
    for (char& c : name) c = static_cast<char>(std::tolower(static_cast<unsigned char>(c)));
    if (const auto [header, is_new] = request.headers.emplace(name, field.value()); !is_new) {
      header->second += ", " + std::string(field.value());
      has_repeated_header = true;
    }
  }
  HELIUM_ASSIGN(Target target, parse_target(message.target()));
  request.path = std::move(target.path);
  request.query = std::move(target.query);
  if (has_repeated_header) return fail(ErrorCode::kInvalid, "the request contains the same header more than once");
  if (request.headers.contains("transfer-encoding") &&
      (request.header("transfer-encoding") != "chunked" || request.headers.contains("content-length"))) {
    return fail(ErrorCode::kInvalid, "the request must use either Content-Length or 'Transfer-Encoding: chunked'");
  }
  return {};
}

}  // namespace

// All private functions run on the I/O thread, unless their comment says otherwise.
class BasicServer::Impl {
 public:
  explicit Impl(Options options) : options_(std::move(options)) {}

  ~Impl() {
    if (!io_thread_.joinable()) return;
    asio::post(io_, [this] { begin_shutdown(); });
    io_thread_.join();
  }

  Status start(Fd listener) {
    ::fcntl(listener.get(), F_SETFL, ::fcntl(listener.get(), F_GETFL) | O_NONBLOCK);
    const int one = 1;
    ::setsockopt(listener.get(), IPPROTO_TCP, TCP_NODELAY, &one, sizeof(one));  // Accepted connections inherit this.
    HELIUM_TRY(adopt(listener_, std::move(listener)));
    HELIUM_TRY(workers_.reserve_threads(limits_.reserved_workers));
    wait_for_connection();
    HELIUM_ASSIGN(io_thread_, start_thread([this] { io_.run(); }));
    return {};
  }

 private:
  // -- Connections

  static Status adopt(Socket& socket, Fd descriptor) {
    error_code error;
    socket.assign(Protocol(AF_UNSPEC, 0), descriptor.get(), error);
    if (error) return fail_errno("register an HTTP socket with epoll", error.value());
    descriptor.release();
    return {};
  }

  void wait_for_connection() {
    if (is_stopping_) return;
    listener_.async_wait(Socket::wait_read, [this](error_code) {
      if (is_stopping_) return;
      const Status accepted = accept();
      if (accepted) return wait_for_connection();
      if (Clock::now() >= next_accept_warning_) {
        log::warn("could not accept an HTTP connection, retrying", {{"port", "HTTP"}, {"error", accepted.error()}});
        next_accept_warning_ = Clock::now() + kAcceptWarningInterval;
      }
      close_slowest(Clock::now() - kSlowClientThreshold);
      timer_.expires_after(kAcceptRetryInterval);
      timer_.async_wait([this](error_code) { wait_for_connection(); });
    });
  }

  // Calls accept4() directly, because Asio's acceptor would let child processes inherit the connection.
  Status accept() {
    sockaddr_storage address{};
    socklen_t size = sizeof(address);
    Fd descriptor(::accept4(listener_.native_handle(), reinterpret_cast<sockaddr*>(&address), &size, SOCK_CLOEXEC));
    if (!descriptor) {
      if (errno == EAGAIN || errno == EINTR || errno == ECONNABORTED) return {};
      return fail_errno("accept", errno);
    }
    if (connections_.size() >= limits_.max_connections) close_slowest(Clock::now());
    // If the server is still at its connection limit, close_slowest() found nothing to close, because every connection
    // has a request in a handler. Drop the new connection.
    if (connections_.size() >= limits_.max_connections) return {};
    const auto connection = std::make_shared<Connection>(io_);
    connection->is_within_machine = is_within_machine(descriptor.get());
    connection->requires_tls = options_.requires_tls && options_.requires_tls(descriptor);
    HELIUM_TRY(adopt(connection->socket, std::move(descriptor)));
    connection->peer = numeric_host(address, size);
    connections_.insert(connection);
    begin_request(connection);
    return {};
  }

  // Closes the connection that has waited the longest for its client, if that wait began no later than `cutoff`.
  void close_slowest(Clock::time_point cutoff) {
    ConnectionPtr slowest;
    for (const ConnectionPtr& connection : connections_) {
      if (connection->phase == Phase::kHandling || connection->phase_start > cutoff) continue;
      slowest = connection;
      cutoff = connection->phase_start;
    }
    if (slowest) close(slowest);
  }

  void close(const ConnectionPtr& connection) {
    error_code ignored;
    connection->socket.close(ignored);
    connection->timer.cancel();
    connections_.erase(connection);
    if (is_stopping_ && connections_.empty()) io_.stop();
  }

  void begin_shutdown() {
    is_stopping_ = true;
    error_code ignored;
    listener_.close(ignored);
    close_all_in(Phase::kDraining);
    // Allow a grace period, so that a client that has just connected can still send its request and get a response.
    timer_.expires_after(kSlowClientThreshold);
    timer_.async_wait([this](error_code) {
      is_grace_period_over_ = true;
      close_all_in(Phase::kReceiving);
    });
    if (connections_.empty()) io_.stop();
  }

  void close_all_in(Phase phase) {
    for (const ConnectionPtr& connection : std::vector(connections_.begin(), connections_.end())) {
      if (connection->phase == phase) close(connection);
    }
  }

  static void enter_phase(Connection& connection, Phase phase) {
    connection.phase = phase;
    connection.phase_start = Clock::now();
  }

  // Sets the deadline of the read or write that is about to start.
  void restart_timer(const ConnectionPtr& connection) {
    connection->timer.expires_at(
        std::min(connection->phase_start + limits_.transfer_timeout, Clock::now() + limits_.idle_timeout));
    connection->timer.async_wait([this, connection](error_code canceled) {
      // Check the expiry time again, because restart_timer() may have set a new deadline after the timer expired but
      // before this callback ran.
      if (!canceled && connection->timer.expiry() <= Clock::now()) close(connection);
    });
  }

  // -- Receiving

  void begin_request(const ConnectionPtr& connection) {
    RequestParser& parser = connection->exchange.emplace().parser;
    parser.header_limit(limits_.max_header_bytes);
    parser.body_limit(largest_body_bytes());
    enter_phase(*connection, Phase::kReceiving);
    parse(connection);
  }

  // Reads more input. After the last response, input is read and discarded, because closing immediately would reset the
  // connection and the client could lose the response.
  void read(const ConnectionPtr& connection) {
    if (is_grace_period_over_ || (is_stopping_ && connection->phase == Phase::kDraining)) return close(connection);
    restart_timer(connection);
    // Only a long request makes the buffer grow.
    const asio::mutable_buffer space = connection->input.prepare(
        connection->phase == Phase::kDraining
            ? kReadBytes
            : std::clamp<size_t>(connection->exchange->received_bytes / 8, kReadBytes, kReadBytesMax));
    const auto on_read = [this, connection, space](error_code error, size_t size) {
      if (error || !connection->socket.is_open()) return close(connection);
      if (connection->phase != Phase::kDraining) return receive(connection, {static_cast<char*>(space.data()), size});
      if ((connection->exchange->received_bytes += size) > 16 * max_request_bytes() + 2 * limits_.max_large_body_bytes)
        return close(connection);
      read(connection);
    };
    connection->socket.async_read_some(space, on_read);
  }

  // Adds received bytes to the input, after decrypting them if the connection uses TLS. `bytes` is the beginning of the
  // input buffer's free space.
  void receive(const ConnectionPtr& connection, std::string_view bytes) {
    if (!std::exchange(connection->has_received, true) && options_.tls_context && begins_tls_handshake(bytes)) {
      const TlsContext context = options_.tls_context();
      if (!context) return close(connection);
      connection->tls.emplace(context);
    }
    if (connection->requires_tls && !connection->tls) return close(connection);
    size_t size = bytes.size();
    if (connection->tls) {
      const Result<std::string> plain = connection->tls->decrypt(bytes);
      if (!plain) return close(connection);
      size = asio::buffer_copy(connection->input.prepare(plain->size()), asio::buffer(*plain));
    }
    connection->input.commit(size);
    connection->exchange->received_bytes += size;
    if (connection->tls && connection->tls->has_output()) return send(connection, "");
    parse(connection);
  }

  uint64_t max_request_bytes() const { return limits_.max_header_bytes + limits_.max_body_bytes; }
  uint64_t largest_body_bytes() const { return std::max(limits_.max_body_bytes, limits_.max_large_body_bytes); }

  // Parses the buffered input and starts the next step.
  void parse(const ConnectionPtr& connection) {
    Exchange& exchange = *connection->exchange;
    error_code error;
    while (!error && connection->input.size() > 0 && !exchange.parser.is_done()) {
      connection->input.consume(exchange.parser.put(connection->input.cdata(), error));
      if (!error && !exchange.request && exchange.parser.is_header_done()) {
        exchange.request = Request{.peer = connection->peer,
                                   .is_tls = connection->tls.has_value(),
                                   .is_within_machine = connection->is_within_machine,
                                   .peer_key = connection->tls ? connection->tls->peer_key() : std::nullopt};
        exchange.validity = convert_headers(exchange.parser.get(), *exchange.request);
        if (const uint64_t bytes = exchange.parser.content_length().value_or(0); bytes > limits_.max_body_bytes) {
          exchange.large_body_bytes = bytes;
          break;  // The parser would allocate the whole body when it gets its first byte.
        }
        exchange.parser.body_limit(limits_.max_body_bytes);
      }
    }
    if (const auto rejection = check_framing(exchange, error)) return reject(connection, *rejection);
    if (!exchange.request) return read(connection);
    // Without a callback, checking the headers cannot block, so it is done here on the I/O thread instead of on a
    // worker.
    if (!exchange.is_admitted && !options_.check_headers && exchange.large_body_bytes == 0) {
      if (const auto rejection = check_headers(exchange)) return reject(connection, *rejection);
      return admit(connection);
    }
    if (exchange.is_admitted && !exchange.parser.is_done()) return read(connection);
    dispatch(connection);
  }

  // Returns an error response if the input so far cannot be parsed or exceeds a limit.
  std::optional<Response> check_framing(const Exchange& exchange, error_code error) const {
    using ParseError = beast::http::error;
    // Check the number of received bytes too, because Beast's limits cover neither headers that it has already parsed
    // nor the framing of chunks.
    if (error == ParseError::header_limit ||
        (!exchange.parser.is_header_done() && exchange.received_bytes > limits_.max_header_bytes)) {
      return options_.make_error(431, fmt::format("the request headers exceed {} bytes", limits_.max_header_bytes));
    }
    if (!limits_.allow_chunked && (error == ParseError::bad_transfer_encoding ||
                                   (exchange.request && exchange.request->headers.contains("transfer-encoding")))) {
      return options_.make_error(411, "this server requires Content-Length and does not support Transfer-Encoding");
    }
    if (error == ParseError::body_limit ||
        exchange.received_bytes > 2 * max_request_bytes() + exchange.large_body_bytes) {
      return options_.make_error(413, fmt::format("the request body exceeds {} bytes",
                                                  exchange.request ? limits_.max_body_bytes : largest_body_bytes()));
    }
    if (error && error != ParseError::need_more) {
      return options_.make_error(400, "malformed HTTP request: " + error.message());
    }
    return std::nullopt;
  }

  // Returns an error response if the request must be rejected for its headers. Runs on a worker thread if
  // Options::check_headers is set, because that callback may block.
  std::optional<Response> check_headers(const Exchange& exchange) const {
    if (options_.check_headers) {
      if (auto rejection = options_.check_headers(*exchange.request)) return rejection;
    }
    if (!exchange.validity) return options_.make_error(400, exchange.validity.error().message);
    return std::nullopt;
  }

  // Continues with the body of a request whose headers have passed the checks.
  void admit(const ConnectionPtr& connection) {
    Exchange& exchange = *connection->exchange;
    exchange.is_admitted = true;
    if (!exchange.parser.is_done() && ::strcasecmp(exchange.request->header("expect").c_str(), "100-continue") == 0) {
      return send(connection, "HTTP/1.1 100 Continue\r\n\r\n");
    }
    parse(connection);
  }

  // -- Handling

  void dispatch(const ConnectionPtr& connection) {
    if (!workers_.reserve_threads(1)) {
      return reject(connection, options_.make_error(503, "the server could not start a thread for the request"));
    }
    enter_phase(*connection, Phase::kHandling);
    connection->timer.expires_at(Clock::time_point::max());
    workers_.submit([this, connection = connection]() mutable {
      std::optional<Response> response = handle(*connection->exchange);
      // Move `connection` into the callback, so that the worker keeps no reference and the Connection is always
      // destroyed on the I/O thread.
      asio::post(io_, [this, connection = std::move(connection), response = std::move(response)] {
        if (response) return respond(connection, *response);
        enter_phase(*connection, Phase::kReceiving);
        admit(connection);
      });
    });
  }

  // Checks the headers and calls the handler, on a worker thread. Returns nullopt if the headers have passed the checks
  // but the body is still incomplete.
  std::optional<Response> handle(Exchange& exchange) const {
    exchange.is_last = true;
    try {
      if (!exchange.is_admitted) {
        if (auto rejection = check_headers(exchange)) return rejection;
        if (exchange.large_body_bytes != 0) {
          BodyAdmission admission = options_.admit_large_body(*exchange.request, exchange.large_body_bytes);
          if (!admission) return admission.error();
          exchange.large_body_admission = std::move(*admission);
        }
      }
      if (!exchange.parser.is_done()) return std::nullopt;
      exchange.request->body = std::move(exchange.parser.get().body());
      Response response = options_.handler(*exchange.request);
      exchange.is_last = !exchange.parser.keep_alive();
      return response;
    } catch (const std::exception& exception) {
      log::error("an HTTP handler threw an exception", {{"error", exception.what()}});
    } catch (...) {
      log::error("an HTTP handler threw an exception");
    }
    return options_.make_error(500, "internal error while handling the request");
  }

  // -- Sending

  void reject(const ConnectionPtr& connection, const Response& response) {
    connection->exchange->is_last = true;
    respond(connection, response);
  }

  void respond(const ConnectionPtr& connection, const Response& response) {
    Exchange& exchange = *connection->exchange;
    exchange.is_last |= is_stopping_;
    if (exchange.large_body_bytes != 0) {  // Free it now, because the client may send its next request at once.
      std::string().swap(exchange.parser.get().body());
      std::string().swap(exchange.request->body);
      exchange.large_body_admission.reset();
    }
    const std::string_view reason = beast::http::obsolete_reason(beast::http::int_to_status(response.status));
    std::string output =
        fmt::format("HTTP/1.1 {} {}\r\nContent-Type: {}\r\nX-Content-Type-Options: nosniff\r\nConnection: {}\r\n",
                    response.status, reason, response.content_type, exchange.is_last ? "close" : "keep-alive");
    if (std::ranges::none_of(response.headers, [](const auto& each) { return each.first == "Cache-Control"; }))
      output += "Cache-Control: no-store\r\n";
    for (const auto& [name, value] : response.headers) {
      if (value.find_first_of("\r\n") == value.npos) output += fmt::format("{}: {}\r\n", name, value);
    }
    for (const auto& [name, value] : options_.response_headers) output += fmt::format("{}: {}\r\n", name, value);
    if (response.status != 204) output += fmt::format("Content-Length: {}\r\n", response.body.size());
    output += "\r\n";
    if (!exchange.request || exchange.request->method != "HEAD") output += response.body;
    enter_phase(*connection, Phase::kSending);
    send(connection, std::move(output));
  }

  // Sends `bytes` after any pending messages of the TLS handshake. In the phase kReceiving, parsing then continues.
  void send(const ConnectionPtr& connection, std::string bytes) {
    if (connection->tls) {
      if (!connection->tls->encrypt(bytes)) return close(connection);
      if (connection->phase == Phase::kSending && connection->exchange->is_last) connection->tls->finish();
      bytes = connection->tls->take_output();
    }
    connection->output = std::move(bytes);
    connection->sent_bytes = 0;
    write(connection);
  }

  void write(const ConnectionPtr& connection) {
    restart_timer(connection);
    const auto on_written = [this, connection](error_code error, size_t size) {
      if (error || !connection->socket.is_open()) return close(connection);
      connection->sent_bytes += size;
      if (connection->sent_bytes < connection->output.size()) return write(connection);
      std::string().swap(connection->output);
      if (connection->phase == Phase::kReceiving) return parse(connection);
      if (!connection->exchange->is_last && !is_stopping_) return begin_request(connection);
      connection->socket.shutdown(Socket::shutdown_send, error);
      // Discard further input until the client closes the connection. phase_start is not reset, so sending the response
      // and discarding input share one transfer timeout.
      connection->phase = Phase::kDraining;
      read(connection);
    };
    connection->socket.async_write_some(asio::buffer(connection->output) + connection->sent_bytes, on_written);
  }

  const Options options_;
  const Limits& limits_ = options_.limits;
  asio::io_context io_{1};
  asio::executor_work_guard<Executor> keep_running_{io_.get_executor()};  // io_.run() returns only after io_.stop().
  Socket listener_{io_};
  Timer timer_{io_};  // Times the retry of accept(), and later the grace period of the shutdown.
  Clock::time_point next_accept_warning_;
  bool is_stopping_ = false;
  bool is_grace_period_over_ = false;
  std::set<ConnectionPtr> connections_;
  ThreadPool workers_{limits_.max_workers, limits_.max_idle_workers};  // Destroyed before io_, which its tasks use.
  std::thread io_thread_;
};

Result<std::unique_ptr<BasicServer>> BasicServer::start(Fd listener, Options options) {
  std::unique_ptr<Impl> impl;
  try {
    impl = std::make_unique<Impl>(std::move(options));
  } catch (const boost::system::system_error& error) {
    return fail_errno("create the event loop of an HTTP server", error.code().value());
  }
  HELIUM_TRY(impl->start(std::move(listener)));
  return std::unique_ptr<BasicServer>(new BasicServer(std::move(impl)));
}

BasicServer::BasicServer(std::unique_ptr<Impl> impl) : impl_(std::move(impl)) {}
BasicServer::~BasicServer() = default;

}  // namespace helium::http
