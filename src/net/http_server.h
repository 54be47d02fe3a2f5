// An HTTP/1.1 server for JSON that faces strangers, on Boost.Beast.
//
// One thread reads and writes for all connections; only a whole request gets a worker, so slow clients delay nobody. With too
// many connections the one that has kept us waiting longest is closed. Its own refusals (400, 413, 431) are
// {"code": "", "message": …} and end the connection.
#pragma once

#include <functional>
#include <memory>

#include "io/net.h"
#include "net/target.h"

namespace helium::net {

struct HttpRequest {
  std::string method;
  Target target;
  std::map<std::string, std::string> headers;  // names in lower case; a request that repeats one is refused
  std::string body;
  std::string peer;  // its IP address; empty on a Unix socket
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
  Timeout patience = std::chrono::seconds(30);  // for a whole request, and for a whole answer
};

class HttpServer {
 public:
  // Called by several workers at a time; may block, must not throw.
  using Handler = std::function<HttpResponse(const HttpRequest&)>;

  HttpServer(Fd listener, Handler handler, HttpLimits limits = {});
  ~HttpServer();  // waits for handlers that run

 private:
  struct Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace helium::net
