#include "proxy/web/exchange.h"

#include <fmt/format.h>
#include <sys/socket.h>

namespace helium::proxy {

Task<HttpResult<void>> Exchange::read_until(bool (RequestParser::*is_done)() const, Clock::duration timeout) {
  Stream& stream = connection->stream;
  const Clock::time_point deadline = Clock::now() + timeout;
  stream.set_deadline(deadline, Stream::Ends::kReading);
  std::string unparsed;
  while (!(parser_.*is_done)()) {
    const std::string_view bytes = co_await stream.read_some();
    if (Clock::now() >= deadline) {
      const auto seconds = std::chrono::duration_cast<std::chrono::seconds>(timeout).count();
      co_return std::unexpected(http_error(408, fmt::format("the request did not arrive within {} seconds", seconds)));
    }
    if (bytes.empty()) co_return std::unexpected(http_error(400, "the request is incomplete"));
    if (memory_ && !memory_->grow(bytes.size()))
      co_return std::unexpected(http_error(429, "too many large requests are in progress. Try again later."));
    unparsed += bytes;
    HELIUM_CO_ASSIGN(const size_t consumed, parser_.consume(unparsed));
    unparsed.erase(0, consumed);
  }
  stream.unread(unparsed);
  stream.set_deadline(kNever);
  co_return HttpResult<void>();
}

Task<HttpResult<void>> Exchange::read_head() {
  HELIUM_CO_TRY(co_await read_until(&RequestParser::has_head, worker.shared.login_timeout()));
  request = parser_.head();
  co_return HttpResult<void>();
}

Task<HttpResult<std::string>> Exchange::read_body(const std::string& owner) {
  memory_.emplace(worker.shared.http_memory, owner);
  if (lower_case(request.header("expect")) == "100-continue") {
    const std::string_view go_on = "HTTP/1.1 100 Continue\r\n\r\n";
    connection->restart_login_timeout();
    co_await connection->stream.write(go_on);
  }
  HELIUM_CO_TRY(co_await read_until(&RequestParser::is_complete, worker.shared.wait_timeout()));
  co_return std::move(parser_.body());
}

bool Exchange::keeps_alive() const {
  return connection && request.keeps_alive && parser_.is_complete() && !worker.shared.is_draining;
}

void Exchange::add_connection_header(HttpHeaders& headers) const {
  if (!keeps_alive()) headers.emplace_back("connection", "close");
}

Task<> Exchange::respond(HttpResponse response) {
  constexpr std::chrono::seconds kDiscardTimeout{2};
  Stream& stream = connection->stream;
  worker.shared.metrics.count_http_response(response.status);
  // The handler of a HEAD request need not compute the body, whose length is then unknown.
  const bool has_length =
      response.status != 204 && response.status != 304 && !(request.method == "HEAD" && response.body.empty());
  if (has_length) response.headers.emplace_back("content-length", std::to_string(response.body.size()));
  add_connection_header(response.headers);
  if (request.method == "HEAD") response.body.clear();
  response.body.insert(0, encode_response_head(response.status, response.headers));
  stream.set_deadline(Clock::now() + worker.shared.wait_timeout());
  co_await stream.write(response.body);
  if (parser_.is_complete()) co_return;

  // Discard the rest of the request. If the connection were closed with unread data, the kernel would reset it, and a
  // client that is still sending would not see the response.
  const Clock::time_point deadline = Clock::now() + kDiscardTimeout;
  stream.set_deadline(deadline);
  for (bool is_connected = true; is_connected && Clock::now() < deadline;) {
    const std::string_view bytes = co_await stream.read_some();
    is_connected = !bytes.empty();
  }
}

}  // namespace helium::proxy
