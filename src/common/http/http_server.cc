#include "common/http/http_server.h"

#include <fmt/format.h>
#include <netdb.h>

#include <boost/asio/basic_socket_acceptor.hpp>
#include <boost/asio/generic/stream_protocol.hpp>
#include <boost/asio/steady_timer.hpp>
#include <boost/beast/core/flat_buffer.hpp>
#include <boost/beast/http/parser.hpp>
#include <boost/beast/http/string_body.hpp>
#include <set>

#include "common/http/request_workers.h"

namespace helium::net {
namespace {

namespace asio = boost::asio;
namespace http = boost::beast::http;
using boost::system::error_code;
using Protocol = asio::generic::stream_protocol;
using Executor = asio::io_context::executor_type;
using Socket = asio::basic_stream_socket<Protocol, Executor>;
using Clock = std::chrono::steady_clock;
using Parser = http::request_parser<http::string_body>;

constexpr size_t kReadBytes = 4096;
constexpr std::chrono::milliseconds kSweepInterval{500};

struct Connection {
  explicit Connection(Socket accepted) : socket(std::move(accepted)) {}

  Socket socket;
  boost::beast::flat_buffer in;
  std::optional<Parser> parser;
  size_t received_bytes = 0;  // Counts only the current request.
  std::string out;
  size_t sent_bytes = 0;
  Clock::time_point deadline;  // time_point::max() while a worker handles the request.
  bool is_last = false;        // The connection closes after the current request.
};
using Link = std::shared_ptr<Connection>;

std::string peer_of(const Socket& socket) {
  error_code error;
  const Protocol::endpoint peer = socket.remote_endpoint(error);
  char text[NI_MAXHOST] = "";
  if (!error && peer.protocol().family() != AF_UNIX)
    getnameinfo(peer.data(), peer.size(), text, sizeof(text), nullptr, 0, NI_NUMERICHOST);
  return text;
}

// Converts the parsed request. To prevent request smuggling, it rejects anything that a reverse proxy might interpret
// differently.
Result<HttpRequest> take_request(Parser& parser) {
  auto& message = parser.get();
  HttpRequest request{.method = message.method_string(), .body = std::move(message.body())};
  HELIUM_ASSIGN(request.target, parse_target(message.target()));
  for (const auto& field : message) {
    std::string name = field.name_string();
    for (char& c : name) c = static_cast<char>(std::tolower(static_cast<unsigned char>(c)));
    if (!request.headers.emplace(name, field.value()).second) return fail(ErrorCode::kInvalid, "a header is repeated");
  }
  const auto coding = request.headers.find("transfer-encoding");
  if (coding != request.headers.end() && (coding->second != "chunked" || request.headers.contains("content-length")))
    return fail(ErrorCode::kInvalid, "a body has either a Content-Length or the Transfer-Encoding chunked");
  return request;
}

}  // namespace

// Everything except `handler` runs on `thread`.
struct HttpServer::Impl {
  Impl(Fd listener, Handler handler, HttpLimits limits) : handler(std::move(handler)), limits(limits) {
    const int one = 1;
    setsockopt(listener.get(), IPPROTO_TCP, TCP_NODELAY, &one, sizeof(one));  // Accepted connections inherit this.
    acceptor.assign(Protocol(AF_UNSPEC, 0), listener.release());
    sweep();
    thread = std::thread([this] { io.run(); });
  }

  ~Impl() {
    io.stop();
    thread.join();
  }

  void accept() {
    is_accepting = true;
    acceptor.async_accept([this](error_code error, Socket socket) {
      if (error || connections.size() >= limits.connections) close_slowest();
      is_accepting = !error;  // After an error, such as running out of descriptors, the next sweep retries.
      if (error) return;
      if (connections.size() < limits.connections)
        begin(*connections.insert(std::make_shared<Connection>(std::move(socket))).first);
      accept();
    });
  }

  void sweep() {
    const Clock::time_point now = Clock::now();
    for (const Link& link : std::vector(connections.begin(), connections.end())) {
      if (link->deadline < now) close(link);
    }
    if (!is_accepting) accept();
    timer.expires_after(kSweepInterval);
    timer.async_wait([this](error_code) { sweep(); });
  }

  void close_slowest() {
    const auto slowest = std::ranges::min_element(connections, {}, &Connection::deadline);
    if (slowest != connections.end() && (*slowest)->deadline != Clock::time_point::max()) close(*slowest);
  }

  void close(Link link) {
    error_code ignored;
    link->socket.close(ignored);
    connections.erase(link);
  }

  void begin(const Link& link) {
    link->parser.emplace();
    link->parser->header_limit(limits.header_bytes);
    link->parser->body_limit(limits.body_bytes);
    link->received_bytes = 0;
    link->deadline = Clock::now() + limits.patience;
    parse(link);
  }

  // Reads more input. After the last response, input is read and discarded, because closing immediately would reset the
  // connection and the client could lose the response.
  void read(const Link& link) {
    link->socket.async_read_some(link->in.prepare(kReadBytes), [this, link](error_code error, size_t size) {
      link->received_bytes += size;
      if (error || link->received_bytes > 16 * (limits.header_bytes + limits.body_bytes)) return close(link);
      if (link->is_last) return read(link);
      link->in.commit(size);
      parse(link);
    });
  }

  void parse(const Link& link) {
    error_code error;
    while (!error && link->in.size() > 0 && !link->parser->is_done()) link->in.consume(link->parser->put(link->in.cdata(), error));
    if (error == http::error::header_limit) return refuse(link, 431, fmt::format("headers may have {} bytes", limits.header_bytes));
    if (error == http::error::body_limit || link->received_bytes > 2 * (limits.header_bytes + limits.body_bytes))
      return refuse(link, 413, fmt::format("a body may have {} bytes", limits.body_bytes));
    if (error && error != http::error::need_more) return refuse(link, 400, error.message());
    if (!link->parser->is_done()) return read(link);

    Result<HttpRequest> request = take_request(*link->parser);
    if (!request) return refuse(link, 400, request.error().message);
    request->peer = peer_of(link->socket);
    link->is_last = !link->parser->keep_alive() || request->method == "HEAD";
    link->deadline = Clock::time_point::max();
    workers.add([this, link, request = std::move(*request)] {
      asio::post(io, [this, link, response = handler(request)] { answer(link, response); });
    });
  }

  void refuse(const Link& link, int status, std::string_view own_words) {
    link->is_last = true;
    answer(link, {status, fmt::format(R"({{"code":"","message":"{}"}})", own_words)});
  }

  void answer(const Link& link, const HttpResponse& response) {
    link->out = fmt::format(
        "HTTP/1.1 {} {}\r\nContent-Type: application/json\r\nCache-Control: no-store\r\nX-Content-Type-Options: nosniff\r\n"
        "Connection: {}\r\n{}\r\n{}",
        response.status, std::string_view(http::obsolete_reason(http::int_to_status(response.status))),
        link->is_last ? "close" : "keep-alive",
        response.status == 204 ? "" : fmt::format("Content-Length: {}\r\n", response.body.size()), response.body);
    link->sent_bytes = 0;
    link->deadline = Clock::now() + limits.patience;
    write(link);
  }

  void write(const Link& link) {
    link->socket.async_write_some(asio::buffer(link->out) + link->sent_bytes, [this, link](error_code error, size_t size) {
      if (error) return close(link);
      if ((link->sent_bytes += size) < link->out.size()) return write(link);
      std::string().swap(link->out);
      if (!link->is_last) return begin(link);
      link->socket.shutdown(Socket::shutdown_send, error);
      read(link);
    });
  }

  const Handler handler;
  const HttpLimits limits;
  asio::io_context io{1};
  asio::basic_socket_acceptor<Protocol, Executor> acceptor{io};
  asio::basic_waitable_timer<Clock, asio::wait_traits<Clock>, Executor> timer{io};
  bool is_accepting = false;
  std::set<Link> connections;
  Workers workers{limits.workers};
  std::thread thread;
};

HttpServer::HttpServer(Fd listener, Handler handler, HttpLimits limits)
    : impl_(std::make_unique<Impl>(std::move(listener), std::move(handler), limits)) {}

HttpServer::~HttpServer() = default;

}  // namespace helium::net
