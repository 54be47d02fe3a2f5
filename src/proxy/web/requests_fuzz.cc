// Fuzzes the parsers that HTTP clients and load balancers reach: the PROXY header, HTTP requests, WebSocket frames, and
// the connection string and body of /sql. The same bytes are also converted as a server's results.

#include <string>

#include "common/base/check.h"
#include "proxy/session/messages.h"
#include "proxy/session/proxy_header.h"
#include "proxy/sql/sql_request.h"
#include "proxy/sql/sql_response.h"
#include "proxy/web/http_message.h"
#include "proxy/web/websocket.h"

namespace {

using namespace helium::proxy;

void parse_http(std::string_view bytes) {
  RequestParser parser;
  for (int part = 0; part < 2 && !parser.is_complete(); ++part) {  // the head, and the body
    const auto consumed = parser.consume(bytes);
    if (!consumed) return;
    bytes.remove_prefix(*consumed);
  }
  if (!parser.has_head()) return;
  // The request line and the headers are forwarded to the control plane, so they must not contain line breaks.
  const HttpRequest request = parser.head();
  CHECK((request.method + request.target + request.host()).find_first_of("\r\n") == std::string::npos);
  for (const auto& [name, value] : request.headers) CHECK((name + value).find_first_of("\r\n") == std::string::npos);
  (void)parse_batch_options(request.headers);
}

void decode_frames(std::string bytes) {
  FrameDecoder at_once, byte_by_byte;
  std::string payload;
  for (char byte : bytes) {
    if (byte_by_byte.decode({&byte, 1}) == 1) payload += byte;
  }
  bytes.resize(at_once.decode(bytes));
  CHECK(bytes == payload && at_once.take_pong() == byte_by_byte.take_pong());
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const std::string text(reinterpret_cast<const char*>(data), size);
  (void)parse_proxy_header(text);
  parse_http(text);
  parse_http("POST / HTTP/1.1\r\n" + text);
  decode_frames(text);
  if (const auto uri = parse_connection_string("postgres://" + text)) {
    for (const auto& [name, value] : uri->greeting.parameters) CHECK(!value.contains('\0'));
  }
  (void)parse_sql_request(text);
  (void)parse_sql_request(R"({"query":"","params":[)" + text + "]}");

  std::string json;
  ResultWriter writer(json, size % 2 == 0, false);
  FieldReader parts(text);
  for (const char type : {'T', 'D', 'C'}) writer.add(type, parts.bytes(parts.number(1)));
  sql_error_response({"", "", "", text});
  return 0;
}
