#include "common/http/client.h"

#include <fcntl.h>
#include <linux/sockios.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/ioctl.h>
#include <fmt/format.h>
#include <sys/socket.h>

#include <atomic>
#include <boost/beast/core/flat_buffer.hpp>
#include <boost/beast/http/parser.hpp>
#include <boost/beast/http/string_body.hpp>
#include <functional>

#include "common/auth/idle_channels.h"
#include "common/auth/transport.h"
#include "common/base/cluster_identity.h"
#include "common/base/text/json.h"
#include "common/base/text/json_depth.h"
#include "common/base/text/percent_encoding.h"
#include "common/http/remote_client.h"
#include "common/http/socket_address.h"
#include "common/http/socket_client.h"
#include "common/io/durable_file.h"
#include "common/io/unix_socket.h"
#include "common/http/transport.h"

namespace helium::http {
namespace {

constexpr Timeout kMaxConnectTimeout = std::chrono::seconds(5);
constexpr size_t kReceiveBytes = 16 << 10;
constexpr uint32_t kMaxResponseHeaderBytes = 64 << 10;
constexpr uint64_t kMaxTrustedBodyBytes = 1 << 30;
// The smaller response limit for servers that may be hostile. The operating system user of PostgreSQL can impersonate
// an endpoint's agent (compute_ctl), and any user can listen on a free port.
constexpr uint64_t kMaxUntrustedBodyBytes = 16 << 20;

std::string format_headers(const auth::ClientToken& pass, std::string_view method, const std::string& path,
                           size_t body_bytes, bool stays_open = false) {
  // The Host header is always localhost, because a server accepts only its own host names (see browser_guard.h), and
  // may not know the name under which it is advertised.
  std::string headers = fmt::format("{} {} HTTP/1.1\r\nHost: localhost\r\nConnection: {}\r\n", method,
                                    percent_encode(path, "-._~/?&=:%"), stays_open ? "keep-alive" : "close");
  if (!pass.token.empty()) headers += fmt::format("Authorization: Bearer {}\r\n", pass.token);
  if (const ClusterIdentity& cluster = own_cluster(); cluster.is_known()) {
    headers +=
        fmt::format("{}: {}\r\n{}: {}\r\n", kClusterIdName, cluster.id, kClusterDirName, encode_dir(cluster.dir));
  }
  if (body_bytes > 0) headers += "Content-Type: application/json\r\n";
  // A POST or PUT states its length even if it has no body (RFC 9110, section 8.6).
  if (body_bytes > 0 || method != "GET") headers += fmt::format("Content-Length: {}\r\n", body_bytes);
  return headers + "\r\n";
}

// `receive` works like recv_some().
Result<Response> receive_response(const std::function<Result<size_t>(MutableByteView)>& receive,
                                  uint64_t max_body_bytes) {
  using ParseError = boost::beast::http::error;
  boost::beast::http::response_parser<boost::beast::http::string_body> parser;
  parser.header_limit(kMaxResponseHeaderBytes);
  parser.body_limit(max_body_bytes);
  boost::beast::flat_buffer input;
  for (uint64_t received_bytes = 0; !parser.is_done();) {
    auto* const space = static_cast<std::byte*>(input.prepare(kReceiveBytes).data());
    const Result<size_t> size = receive({space, kReceiveBytes});
    if (!size) {
      const ErrorCode code = size.error().code;
      if (code == ErrorCode::kTimeout) return fail(code, "timed out waiting for the response");
      if (code != ErrorCode::kClosed) return fail(ErrorCode::kTimeout, size.error().message);
      if (parser.is_header_done() && parser.need_eof()) break;  // A body without a length ends with the connection.
      return fail(ErrorCode::kTimeout, "the server closed the connection before the response was complete");
    }
    input.commit(*size);
    // Beast reports nothing before the end of the headers, which a server of another protocol may never send.
    if (received_bytes == 0 &&
        !std::string_view("HTTP/").starts_with(as_text(ByteView(space, std::min<size_t>(*size, 5)))))
      return fail(ErrorCode::kCorrupt, "the response is not valid HTTP");
    received_bytes += *size;
    boost::system::error_code error;
    while (!error && input.size() > 0 && !parser.is_done()) input.consume(parser.put(input.cdata(), error));
    // Check the number of received bytes too, because Beast's limits cover neither headers that it has already parsed
    // nor the framing of chunks.
    const uint64_t max_bytes = kMaxResponseHeaderBytes + (parser.is_header_done() ? 2 * max_body_bytes : 0);
    if (error == ParseError::body_limit || error == ParseError::header_limit || received_bytes > max_bytes) {
      return fail(ErrorCode::kCorrupt, "the response is too large");
    }
    if (error && error != ParseError::need_more) {
      return fail(ErrorCode::kCorrupt, "the response is not valid HTTP: " + error.message());
    }
  }
  auto& message = parser.get();
  return Response{static_cast<int>(message.result_int()),
                  std::move(message.body()),
                  std::string(message["Content-Type"]),
                  {std::string(message[kClusterIdName]), decode_dir(message[kClusterDirName])}};
}

// Connects to a Unix socket, and checks the server's user as auth::check_server() does for TCP.
Result<Fd> connect_to_socket(const std::filesystem::path& path, const auth::ClientToken& pass) {
  HELIUM_ASSIGN(const Fd dir, open_file(path.parent_path(), O_PATH | O_DIRECTORY | O_NOFOLLOW));
  HELIUM_ASSIGN(Fd socket, connect_blocking_in(dir, path.filename().string()));
  ucred server{};
  socklen_t size = sizeof(server);
  if (::getsockopt(socket.get(), SOL_SOCKET, SO_PEERCRED, &server, &size) != 0)
    return fail_errno("find the owner of the socket", errno);
  if (!pass.server_uid || server.uid == *pass.server_uid || server.uid == 0) return socket;
  return fail(
      ErrorCode::kUnavailable,
      fmt::format("the socket belongs to a process of another user (uid {}), so no token was sent", server.uid));
}

Result<Response> exchange_on(auth::Channel& channel, const auth::ClientToken& pass, std::string_view method,
                             const std::string& path, const std::string& body, Timeout timeout, uint64_t max_body_bytes,
                             bool stays_open = false) {
  set_send_timeout(channel.fd(), timeout);
  const std::string headers = format_headers(pass, method, path, body.size(), stays_open);
  if (const Status sent = channel.send_all({as_bytes(headers), as_bytes(body)}); !sent)
    return fail(ErrorCode::kUnavailable, sent.error().message);
  // A hostile server could otherwise keep the caller waiting for ever, by sending one byte at a time.
  const bool is_trusted = max_body_bytes == kMaxTrustedBodyBytes;
  const auto deadline = std::chrono::steady_clock::now() + 2 * timeout;
  const auto receive = [&](MutableByteView space) -> Result<size_t> {
    if (!is_trusted && std::chrono::steady_clock::now() > deadline) return fail(ErrorCode::kTimeout, "");
    return channel.recv_some(space, timeout);
  };
  HELIUM_ASSIGN(Response response, receive_response(receive, max_body_bytes));
  if (!is_trusted && is_too_complex(response.body))
    return fail(ErrorCode::kCorrupt, "the response has too many values, or is nested too deeply");
  return response;
}

// It is never destroyed, because threads may still use it after main() returns.
std::atomic<auth::IdleChannels*> idle_connections = nullptr;

Result<auth::Channel> connect_to_server(const auth::ClientToken& pass, const HostPort& server, Timeout timeout) {
  Result<Fd> socket = is_socket_address(server) ? connect_to_socket(server.host, pass)
                                                : tcp_connect(server, std::min(timeout, kMaxConnectTimeout));
  // Report every failure to connect as kUnavailable, even a timeout. kTimeout would mean that the server may have
  // executed the request, but nothing has been sent yet.
  if (!socket) return fail(ErrorCode::kUnavailable, socket.error().message);
  auth::Channel channel(std::move(*socket));
  if (!is_socket_address(server)) HELIUM_TRY(auth::check_server(channel, server, pass, timeout));
  return channel;
}

Result<Response> send_and_receive(const auth::ClientToken& pass, const HostPort& server, std::string_view method,
                                  const std::string& path, const std::string& body, Timeout timeout,
                                  ConnectionUse connection) {
  if (simulated_transport != nullptr) return (*simulated_transport)(server, method, path, body);
  auth::IdleChannels* const idle =
      method == "GET" || connection == ConnectionUse::kMayReuse ? idle_connections.load() : nullptr;
  const bool is_trusted = pass.server_uid == ::geteuid() || pass.server_uid == uid_t{0} ||
                          (!pass.server_uid && path != "/v1/status" && !is_socket_address(server));
  const auto exchange = [&](auth::Channel& channel) {
    const bool stays_open = idle != nullptr && channel.is_encrypted();
    Result<Response> response = exchange_on(channel, pass, method, path, body, timeout,
                                            is_trusted ? kMaxTrustedBodyBytes : kMaxUntrustedBodyBytes, stays_open);
    if (stays_open && response && response->status == 200) idle->put(server, std::move(channel));
    return response;
  };
  if (std::optional<auth::Channel> open = idle != nullptr ? idle->take(server) : std::nullopt) {
    // A node that acknowledges nothing gets as much time as for a new connection.
    const auto limit = static_cast<unsigned>(kMaxConnectTimeout.count());
    ::setsockopt(open->fd().get(), IPPROTO_TCP, TCP_USER_TIMEOUT, &limit, sizeof limit);
    const auto begin = std::chrono::steady_clock::now();
    Result<Response> response = exchange(*open);
    if (response || method != "GET") return response;
    // After an early failure, the server has closed the connection, and a new one may work.
    if (std::chrono::steady_clock::now() - begin >= std::min(timeout, kMaxConnectTimeout) / 2) {
      if (int unacknowledged = 0; ::ioctl(open->fd().get(), SIOCOUTQ, &unacknowledged) == 0 && unacknowledged > 0)
        response.error().code = ErrorCode::kUnavailable;
      return response;
    }
  }
  HELIUM_ASSIGN(auth::Channel channel, connect_to_server(pass, server, timeout));
  return exchange(channel);
}

bool is_success(const Response& response) { return response.status >= 200 && response.status < 300; }

ErrorCode error_code_for(int status) {
  switch (status) {
    case 404: return ErrorCode::kNotFound;
    case 409: return ErrorCode::kExists;
    case 400:
    case 421: return ErrorCode::kInvalid;
    case 406: return ErrorCode::kLsnTooOld;
    case 503: return ErrorCode::kUnavailable;
    default: return ErrorCode::kInternal;
  }
}

// Reverses error_response(). Returns nullopt if the body has another format.
std::optional<Error> decode_error(const Response& response) {
  nlohmann::json body = try_parse_json(response.body);
  if (!body.is_object() || !body["msg"].is_string()) return std::nullopt;
  return Error{.code = error_code_for(response.status),
               .message = body["msg"].get<std::string>(),
               .hint = body["hint"].is_string() ? body["hint"].get<std::string>() : ""};
}

// Repeats the request if a key rotation has replaced its token meanwhile.
Result<Response> request_with(auth::ClientToken (*current_token)(), const HostPort& server, std::string_view method,
                              const std::string& path, const std::string& body, Timeout timeout,
                              ConnectionUse connection = ConnectionUse::kNew) {
  while (true) {
    const auth::ClientToken pass = current_token();
    Result<Response> response = request(pass, server, method, path, body, timeout, connection);
    const bool was_rotated_out = response && response->status == 401 && current_token().token != pass.token;
    if (!was_rotated_out) return response;
  }
}

}  // namespace

Result<Response> request(const HostPort& server, std::string_view method, const std::string& path,
                         const std::string& json_body, Timeout timeout) {
  if (path == "/v1/status" || path == "/metrics")
    return request(auth::ClientToken(), server, method, path, json_body, timeout);
  return request_with(auth::own_client_token, server, method, path, json_body, timeout);
}

// A server closes an idle connection after 5 seconds.
void keep_connections_open() { idle_connections = new auth::IdleChannels(std::chrono::seconds(3)); }

Result<Response> post_as_operator(const HostPort& server, const std::string& path, const std::string& body,
                                  Timeout timeout, ConnectionUse connection) {
  return request_with(auth::own_operator_token, server, "POST", path, body, timeout, connection);
}

Result<Response> request(const auth::ClientToken& pass, const HostPort& server, std::string_view method,
                         const std::string& path, const std::string& json_body, Timeout timeout,
                         ConnectionUse connection) {
  Result<Response> response = send_and_receive(pass, server, method, path, json_body, timeout, connection);
  if (response) return response;
  return fail(std::move(response).error().context(fmt::format("{} http://{}{}", method, to_string(server), path)));
}

Result<Response> request_remote(const RemoteServer& server, std::string_view method, const std::string& target,
                                const std::string& json_body, Timeout timeout) {
  constexpr uint64_t kMaxRemoteBodyBytes = 256 << 20;
  // glibc does not resolve subdomains of localhost.
  const std::string host = server.address.host.ends_with(".localhost") ? "localhost" : server.address.host;
  const Result<Fd> socket = tcp_connect({host, server.address.port}, std::min(timeout, 2 * kMaxConnectTimeout));
  if (!socket) return fail(ErrorCode::kUnavailable, socket.error().message);
  set_send_timeout(*socket, timeout);
  const std::string text =
      fmt::format("{} {} HTTP/1.1\r\nHost: {}\r\nConnection: close\r\nAuthorization: Bearer {}\r\n"
                  "Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{}",
                  method, target, to_string(server.address), server.token, json_body.size(), json_body);
  if (!server.tls) {
    HELIUM_TRY(send_all(*socket, as_bytes(text)));
    return receive_response([&](MutableByteView space) { return recv_some(*socket, space, timeout); },
                            kMaxRemoteBodyBytes);
  }
  TlsClientStream stream(*socket, server.tls, server.address.host, timeout);
  HELIUM_TRY(stream.handshake());
  HELIUM_TRY(stream.send(text));
  return receive_response([&](MutableByteView space) { return stream.receive(space); }, kMaxRemoteBodyBytes);
}

Result<Response> request_on(const Fd& socket, std::string_view method, const std::string& path,
                            const std::string& json_body, Timeout timeout) {
  set_send_timeout(socket, timeout);
  const std::string headers = format_headers(auth::ClientToken(), method, path, json_body.size());
  if (const Status sent = send_all(socket, {as_bytes(headers), as_bytes(json_body)}); !sent)
    return fail(ErrorCode::kUnavailable, sent.error().message);
  return receive_response([&](MutableByteView space) { return recv_some(socket, space, timeout); },
                          kMaxTrustedBodyBytes);
}

Result<Response> request_on(auth::Channel& channel, std::string_view method, const std::string& path,
                            const std::string& json_body, Timeout timeout) {
  return exchange_on(channel, auth::ClientToken(), method, path, json_body, timeout, kMaxUntrustedBodyBytes);
}

Result<std::string> expect_ok(Result<Response> response) {
  if (!response) return fail(std::move(response).error());
  if (is_success(*response)) return std::move(response->body);
  if (std::optional<Error> error = decode_error(*response)) return fail(std::move(*error));
  return fail(error_code_for(response->status),
              fmt::format("HTTP status {}: {}", response->status, response->body.substr(0, 200)));
}

bool is_foreign_error(const Response& response) { return !is_success(response) && !decode_error(response); }

}  // namespace helium::http
