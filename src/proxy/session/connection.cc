#include "proxy/session/connection.h"

#include <arpa/inet.h>
#include <fmt/format.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

#include "common/base/log.h"
#include "common/wire/pgwire.h"
#include "proxy/session/authentication.h"
#include "proxy/session/proxy_header.h"
#include "proxy/session/session.h"
#include "proxy/web/routes.h"

namespace helium::proxy {
namespace {

std::optional<wire::IpAddress> address_of_peer(int socket) {
  sockaddr_in6 peer{};
  socklen_t size = sizeof(peer);
  if (::getpeername(socket, reinterpret_cast<sockaddr*>(&peer), &size) != 0) return std::nullopt;
  if (peer.sin6_family == AF_INET6) return load<wire::IpAddress>(&peer.sin6_addr);
  wire::IpAddress address{0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff};
  store(&address[12], load<sockaddr_in>(&peer).sin_addr);
  return address;
}

// Enables TCP keepalives. Without them, a client that vanished inside a transaction would hold its locks and keep the
// endpoint awake for hours.
void tune_client_socket(int socket) {
  const auto set = [socket](int level, int name, int value) {
    ::setsockopt(socket, level, name, &value, sizeof(value));
  };
  set(IPPROTO_TCP, TCP_NODELAY, 1);
  set(SOL_SOCKET, SO_KEEPALIVE, 1);
  set(IPPROTO_TCP, TCP_KEEPIDLE, 60);
  set(IPPROTO_TCP, TCP_KEEPINTVL, 15);
}

Task<ClientResult<void>> read_proxy_header(Connection& connection) {
  for (std::string bytes;;) {
    const Result<ProxyHeader> header = parse_proxy_header(bytes);
    if (!header) co_return refuse(kProtocolViolation, header.error().message);
    if (header->missing_bytes == 0) {
      connection.address = header->source.value_or(connection.address);
      connection.begin_authentication();
      co_return ClientResult<void>();
    }
    HELIUM_CO_ASSIGN(const std::string more, co_await connection.stream.read_exactly(header->missing_bytes));
    bytes += more;
  }
}

// An HTTP request begins with its method. PostgreSQL's startup packet begins with a zero byte.
bool begins_http_request(char first_byte) { return first_byte >= 'A' && first_byte <= 'Z'; }

enum class Protocol { kPostgres, kHttp };

// Reads any PROXY header and accepts direct TLS, and determines which protocol follows them.
Task<ClientResult<Protocol>> read_preamble(const Shared& shared, Connection& connection) {
  constexpr char kTlsHandshakeRecord = 0x16;
  Stream& stream = connection.stream;
  if (is_in_any(shared.limits.load_balancers, connection.address)) {
    HELIUM_CO_TRY(co_await read_proxy_header(connection));
  }
  const char first_byte = co_await stream.peek();
  if (first_byte != kTlsHandshakeRecord)
    co_return begins_http_request(first_byte) ? Protocol::kHttp : Protocol::kPostgres;

  HELIUM_CO_TRY(co_await stream.accept_tls(shared.tls.get()));
  connection.server_name = stream.server_name();
  if (stream.alpn() == kPostgresAlpn) co_return Protocol::kPostgres;
  // WebSocket clients send no ALPN, so a client without it may speak HTTP.
  HELIUM_CO_ASSIGN(const std::string first, co_await stream.read_exactly(1));
  stream.unread(first);
  if (first[0] != '\0') co_return Protocol::kHttp;
  co_return refuse(kProtocolViolation, "a direct TLS connection requires the ALPN protocol \"postgresql\"");
}

Task<> serve_connection(Worker& worker, std::unique_ptr<Connection> connection) {
  const std::optional<wire::IpAddress> peer = address_of_peer(connection->stream.descriptor());
  if (!peer) co_return;
  tune_client_socket(connection->stream.descriptor());
  connection->address = *peer;
  connection->begin_authentication();
  connection->restart_login_timeout();
  const ClientResult<Protocol> protocol = co_await read_preamble(worker.shared, *connection);
  if (!protocol) {
    const std::string no_endpoint;
    co_await connection->send_refusal(no_endpoint, protocol.error());
    co_return;
  }
  const auto serve = *protocol == Protocol::kHttp ? serve_http : serve_postgres;
  co_await serve(worker, std::move(connection));
}

}  // namespace

Connection::Connection(Worker& worker, Fd socket) : stream(worker.io, std::move(socket)), shared_(worker.shared) {
  shared_.metrics.connections.Increment();
}

Connection::~Connection() {
  end_session();
  shared_.metrics.connections.Decrement();
}

void Connection::begin_authentication() {
  pending_auth_slot_.emplace(shared_.pending_auth, address, [this, descriptor = stream.descriptor()] {
    shared_.metrics.evictions.Increment();
    is_evicted_ = true;
    ::shutdown(descriptor, SHUT_RDWR);
  });
}

void Connection::restart_login_timeout() { stream.set_deadline(Clock::now() + shared_.login_timeout()); }

ClientResult<void> Connection::begin_session(const Client& client) {
  usage_ = shared_.metrics.usage(client.greeting.target.id, client.route);
  usage_->sessions.Increment();
  // Anybody may be able to send a request with a token or an anonymous one, so these have shares of their own.
  const char* const kind = client.is_anonymous ? " anonymous" : client.has_token ? " tokens" : "";
  if (endpoint_slot_.emplace(shared_.sessions_by_endpoint, client.greeting.target.id + kind).exceeds_limit()) {
    return refuse(kTooManyConnections, fmt::format("too many connections to this endpoint: the proxy allows at most {}",
                                                   shared_.limits.sessions_per_endpoint));
  }
  if (project_slot_.emplace(shared_.sessions, client.route.project + kind).exceeds_limit()) {
    return refuse(kTooManyConnections, "too many connections to this project: it has used up its share of the proxy",
                  "Close some connections, or ask the server's operator to raise the proxy's --sessions.");
  }
  return {};
}

void Connection::end_session() {
  endpoint_slot_.reset();
  project_slot_.reset();
  if (usage_) std::exchange(usage_, nullptr)->sessions.Decrement();
}

void Connection::record_refusal(const std::string& endpoint, const Refusal& refusal) {
  if (refusal.sqlstate.empty()) return;
  log::info("refused a client", {{"address", format_address(address)},
                                 {"endpoint", endpoint},
                                 {"why", printable(refusal.message.substr(0, 1000))}});
  shared_.metrics.count_refusal(refusal.sqlstate);
}

Task<> Connection::send_refusal(const std::string& endpoint, const Refusal& refusal) {
  if (refusal.sqlstate.empty()) co_return;
  record_refusal(endpoint, refusal);
  wire::MessageWriter error;
  error.error_response("FATAL", refusal.sqlstate, refusal.message, refusal.hint);
  const std::string_view response = refusal.response.empty() ? as_text(error.view()) : refusal.response;
  stream.set_deadline(Clock::now() + shared_.wait_timeout());
  co_await stream.write(response);
}

std::string format_address(const wire::IpAddress& address) {
  constexpr std::string_view kIpv4Prefix = "::ffff:";
  char buffer[INET6_ADDRSTRLEN];
  const std::string text = ::inet_ntop(AF_INET6, address.data(), buffer, sizeof(buffer));
  return text.starts_with(kIpv4Prefix) && text.contains('.') ? text.substr(kIpv4Prefix.size()) : text;
}

void start_connection(Worker& worker, Fd socket) {
  spawn(worker.io, serve_connection(worker, std::make_unique<Connection>(worker, std::move(socket))));
}

}  // namespace helium::proxy
