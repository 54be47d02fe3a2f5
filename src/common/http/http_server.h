// An HTTP/1.1 server for JSON APIs that are exposed to untrusted clients, built on Boost.Beast.
//
// One thread does the I/O for all connections. A request is passed to a worker only when it is complete, so slow
// clients do not delay others. If there are too many connections, the server closes the one whose client it has been
// waiting for the longest. The server's own error responses (400, 413, 431) have the form {"code": "", "message": ...}
// and close the connection.
#pragma once

#include <functional>
#include <memory>

#include "common/io/net.h"
#include "common/http/target.h"

namespace helium::net {

struct HttpRequest {
  std::string method;
  Target target;
  std::map<std::string, std::string> headers;  // Names are in lower case. A request that repeats a header is rejected.
  std::string body;
  std::string peer;  // The client's IP address. Empty for a Unix socket.
};

struct HttpResponse {
  int status = 200;
  std::string body;
};

struct HttpLimits {
  uint32_t header_bytes = 16 << 10;
  uint64_t body_bytes = 64 << 10;
  size_t connections = 1000;
  size_t workers = 64;
  // The timeout for receiving a whole request, and separately for sending a whole response.
  Timeout patience = std::chrono::seconds(30);
};

class HttpServer {
 public:
  // Workers call the handler concurrently. It may block, but must not throw.
  using Handler = std::function<HttpResponse(const HttpRequest&)>;

  HttpServer(Fd listener, Handler handler, HttpLimits limits = {});
  ~HttpServer();  // Waits for running handlers to finish.

 private:
  struct Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace helium::net
