// Exchange is one HTTP request and its response on a client's connection. A handler gets it after the head has been
// read, so that it can authenticate the client before the body takes any memory. Use it only on its worker's thread.

#pragma once

#include <expected>
#include <memory>
#include <optional>
#include <string>

#include "proxy/session/connection.h"
#include "proxy/web/http_message.h"

namespace helium::proxy {

// A value, or the response that reports an error.
template <typename T>
using HttpResult = std::expected<T, HttpResponse>;

class Exchange {
 public:
  Exchange(Worker& worker, std::unique_ptr<Connection>& connection) : worker(worker), connection(connection) {}

  // Reads `request`. Errors: 400, 408, 413 and 431.
  Task<HttpResult<void>> read_head();
  // Reads the body, whose memory counts against the share of `owner` (a project id or another name) in the proxy's
  // budget until the exchange ends. Errors: 400, 408, 413 and 429.
  Task<HttpResult<std::string>> read_body(const std::string& owner);
  // Counts more memory against the same share, and returns false if it is used up. Call it after read_body(), from any
  // one thread at a time.
  bool reserve_memory(size_t bytes) { return memory_->grow(bytes); }

  Task<> respond(HttpResponse response);
  // Adds the header that ends the connection after this exchange, unless it can serve another request.
  void add_connection_header(HttpHeaders& headers) const;
  bool keeps_alive() const;
  void end_connection() { request.keeps_alive = false; }  // takes effect after the response

  Worker& worker;
  std::unique_ptr<Connection>& connection;  // a handler may take it to continue with another protocol
  HttpRequest request;

 private:
  Task<HttpResult<void>> read_until(bool (RequestParser::*is_done)() const, Clock::duration timeout);

  RequestParser parser_;
  std::optional<MemoryBudget::Share> memory_;
};

}  // namespace helium::proxy
