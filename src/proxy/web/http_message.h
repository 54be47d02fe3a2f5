// HTTP/1.1 requests and responses. Boost.Beast parses them, in this file's source only, because it compiles slowly.
// There is no I/O here, and all input is untrusted.
// Source: RFC 9110 and 9112.

#pragma once

#include <cstdint>
#include <expected>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace helium::proxy {

inline constexpr size_t kHttpHeadBytes = 32 << 10;  // the request line or status line, and the headers
inline constexpr size_t kHttpBodyBytes = 10 << 20;

using HttpHeaders = std::vector<std::pair<std::string, std::string>>;  // parsed names are in lower case

// Returns the value of the first header with this lower-case name, or an empty string.
std::string_view header_value(const HttpHeaders& headers, std::string_view name);
std::string lower_case(std::string_view text);

struct HttpRequest {
  std::string method, target;
  HttpHeaders headers;
  bool keeps_alive = false;

  std::string_view header(std::string_view name) const { return header_value(headers, name); }
  std::string_view path() const { return std::string_view(target).substr(0, target.find('?')); }
  std::string host() const;  // in lower case, without the port
};

struct HttpResponse {
  int status = 200;
  HttpHeaders headers;
  std::string body;
};

// Returns a response whose body is the JSON object {"message": message}.
HttpResponse http_error(int status, std::string_view message);
// Returns the status line and the headers, including the empty line after them.
std::string encode_response_head(int status, const HttpHeaders& headers);
// Appends `text` as a JSON string. Bytes outside ASCII are copied unchanged.
void append_json_string(std::string& out, std::string_view text);

// Parses one request from bytes that arrive in parts.
class RequestParser {
 public:
  RequestParser();
  ~RequestParser();

  // Consumes bytes, and returns their number. It stops after the head, and at the end of the request. The caller must
  // pass the remaining bytes again, together with any new ones. The error is the response for an invalid request.
  std::expected<size_t, HttpResponse> consume(std::string_view bytes);
  bool has_head() const;
  bool is_complete() const;
  HttpRequest head() const;  // requires has_head()
  std::string& body();       // the part that has been parsed, without any chunked encoding

 private:
  struct State;
  std::unique_ptr<State> state_;
};

// Parses the status line and the headers of a response. `head` must end with the empty line.
std::optional<HttpResponse> parse_response_head(std::string_view head);

}  // namespace helium::proxy
