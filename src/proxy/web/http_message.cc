#include "proxy/web/http_message.h"

#include <fmt/format.h>

#include <algorithm>
#include <boost/beast/http/empty_body.hpp>
#include <boost/beast/http/error.hpp>
#include <boost/beast/http/parser.hpp>
#include <boost/beast/http/status.hpp>
#include <boost/beast/http/string_body.hpp>
#include <cctype>

namespace helium::proxy {
namespace {

namespace beast = boost::beast;

HttpHeaders headers_of(const beast::http::fields& fields) {
  HttpHeaders headers;
  for (const auto& field : fields)
    headers.emplace_back(lower_case(std::string(field.name_string())), std::string(field.value()));
  return headers;
}

HttpResponse response_to_parse_error(const beast::error_code& error) {
  if (error == beast::http::error::header_limit)
    return http_error(431, fmt::format("the request's headers are larger than {} bytes", kHttpHeadBytes));
  if (error == beast::http::error::body_limit)
    return http_error(413, fmt::format("the request's body is larger than {} bytes", kHttpBodyBytes));
  return http_error(400, "malformed HTTP request: " + error.message());
}

}  // namespace

std::string_view header_value(const HttpHeaders& headers, std::string_view name) {
  for (const auto& header : headers) {
    if (header.first == name) return header.second;
  }
  return {};
}

std::string lower_case(std::string_view text) {
  std::string lower(text);
  std::ranges::transform(lower, lower.begin(), [](unsigned char c) { return std::tolower(c); });
  return lower;
}

std::string HttpRequest::host() const {
  const std::string_view value = header("host");
  return lower_case(value.substr(0, value.starts_with('[') ? value.find(']') + 1 : value.find(':')));
}

HttpResponse http_error(int status, std::string_view message) {
  std::string body = "{\"message\":";
  append_json_string(body, message);
  return {status, {{"content-type", "application/json"}}, body + "}"};
}

std::string encode_response_head(int status, const HttpHeaders& headers) {
  const std::string reason(beast::http::obsolete_reason(beast::http::int_to_status(static_cast<unsigned>(status))));
  std::string head = fmt::format("HTTP/1.1 {} {}\r\n", status, reason);
  for (const auto& [name, value] : headers) head.append(name).append(": ").append(value).append("\r\n");
  return head + "\r\n";
}

void append_json_string(std::string& out, std::string_view text) {
  out += '"';
  for (const char c : text) {
    if (c == '"' || c == '\\') out += '\\';
    if (static_cast<uint8_t>(c) >= ' ')
      out += c;
    else
      out += c == '\n' ? "\\n" : fmt::format("\\u{:04x}", static_cast<int>(c));
  }
  out += '"';
}

struct RequestParser::State {
  beast::http::request_parser<beast::http::string_body> parser;
};

RequestParser::RequestParser() : state_(std::make_unique<State>()) {
  state_->parser.header_limit(kHttpHeadBytes);
  state_->parser.body_limit(kHttpBodyBytes);
}

RequestParser::~RequestParser() = default;

std::expected<size_t, HttpResponse> RequestParser::consume(std::string_view bytes) {
  const bool had_head = has_head();
  size_t consumed = 0;
  while (consumed < bytes.size() && !is_complete() && has_head() == had_head) {
    // Beast does not limit chunk headers and trailers, and throws for a trailer of more than 64 kB. So it gets no more
    // than the size of a head at a time.
    const std::string_view part = bytes.substr(consumed, kHttpHeadBytes);
    beast::error_code error;
    const size_t size = state_->parser.put(boost::asio::const_buffer(part.data(), part.size()), error);
    consumed += size;
    if (error == beast::http::error::need_more) {
      if (size > 0) continue;
      if (part.size() < kHttpHeadBytes) break;
      error = beast::http::error::header_limit;
    }
    if (error) return std::unexpected(response_to_parse_error(error));
  }
  if (!had_head && has_head() && !state_->parser.chunked() && state_->parser.get().count("transfer-encoding") > 0)
    return std::unexpected(http_error(400, "malformed HTTP request: unsupported Transfer-Encoding"));
  return consumed;
}

bool RequestParser::has_head() const { return state_->parser.is_header_done(); }
bool RequestParser::is_complete() const { return state_->parser.is_done(); }
std::string& RequestParser::body() { return state_->parser.get().body(); }

HttpRequest RequestParser::head() const {
  const auto& request = state_->parser.get();
  return {std::string(request.method_string()), std::string(request.target()), headers_of(request),
          request.version() == 11 && request.keep_alive()};
}

std::optional<HttpResponse> parse_response_head(std::string_view head) {
  beast::http::response_parser<beast::http::empty_body> parser;
  parser.header_limit(kHttpHeadBytes);
  parser.body_limit(UINT64_MAX);
  beast::error_code error;
  parser.put(boost::asio::const_buffer(head.data(), head.size()), error);
  if (error || !parser.is_header_done()) return std::nullopt;
  return HttpResponse{static_cast<int>(parser.get().result_int()), headers_of(parser.get()), {}};
}

}  // namespace helium::proxy
