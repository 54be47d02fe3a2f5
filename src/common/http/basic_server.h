// BasicServer implements HTTP/1.1 (RFC 9112) for untrusted clients, on Boost.Beast, and passes every request to one
// handler. Server (server.h) adds routes and tokens for the daemons' management APIs. The public API of the control
// plane has its own routes and keys, and uses this class directly.
//
// One thread does the I/O of all connections. A worker thread never waits for a client, so slow clients do not delay
// others. At the connection limit, the server closes the connection whose client it has waited for the longest. If
// accept() fails, for example because there are no free descriptors, new connections wait and the server retries. A
// server without connections never wakes up.
//
// The server itself rejects requests that are malformed (400), lack a required length (411), or are too large (413,
// 431). It responds with 500 if a handler throws, and with 503 if it has no worker and cannot create one. After a
// rejection it closes the connection, so that an unread body is never parsed as the next request.

#pragma once

#include <expected>
#include <functional>
#include <memory>
#include <optional>

#include "common/http/message.h"
#include "common/http/tls.h"
#include "common/io/net.h"

namespace helium::http {

// The size limits and timeouts of a BasicServer. The defaults are those of the public API (docs/guides/api.md).
struct Limits {
  uint32_t max_header_bytes = 16 << 10;
  uint64_t max_body_bytes = 64 << 10;
  uint64_t max_large_body_bytes = 0;  // The limit for a body that Options::admit_large_body accepts.
  size_t max_connections = 1000;
  size_t max_workers = 64;
  // A worker thread that runs out of work exits if this many are already idle. The value must be at least 1.
  size_t max_idle_workers = 64;
  // The number of workers that start with the server, so that it still works when the system runs out of threads.
  size_t reserved_workers = 0;
  // The time allowed for receiving a whole request, and separately for sending a whole response. Handlers have no
  // timeout.
  Timeout transfer_timeout = std::chrono::seconds(30);
  // The time for which a client may send or receive nothing during a transfer.
  Timeout idle_timeout = std::chrono::seconds(30);
  bool allow_chunked = true;  // If false, a request with a Transfer-Encoding is rejected with 411.
};

class BasicServer {
 public:
  // The response that rejects a large body, or an object that is destroyed when the server has freed the body.
  using BodyAdmission = std::expected<std::shared_ptr<void>, Response>;

  // The functions are called concurrently. `handler`, `check_headers` and `admit_large_body` run on workers and may
  // block.
  struct Options {
    std::function<Response(const Request&)> handler;
    // Builds the responses for errors that the server detects itself. It must not block or throw.
    std::function<Response(int status, const std::string& message)> make_error;
    // Optional. It may reject a request before the server waits for the body, by returning a response. It also sees
    // requests that are then rejected as malformed: an invalid target gives an empty path, and the values of a repeated
    // header are joined with commas.
    std::function<std::optional<Response>(const Request&)> check_headers = {};
    std::map<std::string, std::string> response_headers = {};  // These are added to every response.
    Limits limits = {};
    // Optional. If set, the listener accepts TLS as well as plain HTTP, and Request::is_tls shows which was used. It is
    // called for each TLS connection and must not block. If it returns null, the connection is closed.
    std::function<TlsContext()> tls_context = {};
    // Optional. It is called for each accepted socket. If it returns true, plain HTTP is closed without a response.
    std::function<bool(const Fd& socket)> requires_tls = {};
    // Required if Limits::max_large_body_bytes is set. It is called for a request whose Content-Length, `bytes`,
    // exceeds Limits::max_body_bytes, before the server reads the body. A chunked body can never exceed that limit.
    std::function<BodyAdmission(const Request&, uint64_t bytes)> admit_large_body = {};
  };

  // Starts serving on a listening TCP or Unix socket. Fails if the system has no free threads or descriptors.
  static Result<std::unique_ptr<BasicServer>> start(Fd listener, Options options);
  // Closes the listener, and gives connected clients a second to complete their requests. Waits until the complete
  // requests have been handled and their responses sent.
  ~BasicServer();

 private:
  class Impl;
  explicit BasicServer(std::unique_ptr<Impl> impl);
  std::unique_ptr<Impl> impl_;
};

}  // namespace helium::http
