#include "proxy/web/forward.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>

#include "common/wire/route.h"

namespace helium::proxy {
namespace {

constexpr std::chrono::seconds kForwardTimeout{120};

// Returns true for a header that describes one connection, and therefore is not forwarded (RFC 9110, section 7.6.1).
bool is_hop_by_hop(std::string_view name) {
  return name == "connection" || name == "keep-alive" || name == "upgrade" || name == "te" || name == "expect";
}

std::string encode_forwarded_head(const HttpRequest& request, const Connection& connection, size_t body_size) {
  std::string head = fmt::format("{} {} HTTP/1.1\r\n", request.method, request.target);
  for (const auto& [name, value] : request.headers) {
    const bool describes_body = name == "content-length" || name == "transfer-encoding";
    const bool describes_client = name == "forwarded" || name.starts_with("x-forwarded-") || name == "x-real-ip";
    if (!is_hop_by_hop(name) && !describes_body && !describes_client) head += fmt::format("{}: {}\r\n", name, value);
  }
  return head +
         fmt::format("X-Forwarded-For: {}\r\nX-Forwarded-Proto: {}\r\nContent-Length: {}\r\nConnection: close\r\n\r\n",
                     format_address(connection.address), connection.stream.has_tls() ? "https" : "http", body_size);
}

Task<std::optional<HttpResponse>> read_response_head(Stream& control) {
  constexpr std::string_view kEmptyLine = "\r\n\r\n";
  std::string received;
  while (!received.contains(kEmptyLine)) {
    const std::string_view bytes = co_await control.read_some();
    if (bytes.empty() || received.size() > kHttpHeadBytes) co_return std::nullopt;
    received += bytes;
  }
  const size_t size = received.find(kEmptyLine) + kEmptyLine.size();
  control.unread(std::string_view(received).substr(size));
  co_return parse_response_head(std::string_view(received).substr(0, size));
}

// Returns the size of a response's body, or UINT64_MAX if it ends with the connection.
uint64_t body_size_of(const HttpRequest& request, const HttpResponse& response) {
  if (request.method == "HEAD" || response.status == 204 || response.status == 304) return 0;
  const std::string_view text = header_value(response.headers, "content-length");
  uint64_t size = UINT64_MAX;
  std::from_chars(text.data(), text.data() + text.size(), size);
  return size;
}

std::unexpected<HttpResponse> control_is_unavailable() {
  return std::unexpected(http_error(502, "the control plane did not respond. Check it with 'helium status'."));
}

}  // namespace

Task<HttpResult<void>> forward_to_control(Exchange& exchange) {
  const std::string owner = "console";
  HELIUM_CO_ASSIGN(std::string request, co_await exchange.read_body(owner));
  request.insert(0, encode_forwarded_head(exchange.request, *exchange.connection, request.size()));
  Result<Fd> socket = exchange.worker.shared.directory.connect_to_control(wire::kConsoleSocket);
  if (!socket) co_return control_is_unavailable();
  Stream control(exchange.worker.io, std::move(*socket));
  Stream& client = exchange.connection->stream;
  control.set_deadline(Clock::now() + kForwardTimeout);
  co_await control.write(request);
  std::optional<HttpResponse> response = co_await read_response_head(control);
  if (!response) co_return control_is_unavailable();

  exchange.worker.shared.metrics.count_http_response(response->status);
  uint64_t remaining = body_size_of(exchange.request, *response);
  if (remaining == UINT64_MAX) exchange.end_connection();
  std::erase_if(response->headers, [](const auto& header) { return is_hop_by_hop(header.first); });
  exchange.add_connection_header(response->headers);
  const std::string head = encode_response_head(response->status, response->headers);
  client.set_deadline(Clock::now() + kForwardTimeout);
  for (bool is_connected = co_await client.write(head); is_connected && remaining > 0;) {
    std::string_view bytes = co_await control.read_some();
    if (bytes.empty()) break;
    bytes = bytes.substr(0, std::min<uint64_t>(bytes.size(), remaining));
    remaining -= bytes.size();
    is_connected = co_await client.write(bytes);
  }
  if (remaining > 0) exchange.end_connection();
  co_return HttpResult<void>();
}

}  // namespace helium::proxy
