#include "proxy/routing/control_request.h"

#include <fmt/format.h>

#include "proxy/session/stream.h"
#include "common/wire/compute_units.h"
#include "common/base/text/json.h"

namespace helium::proxy {
namespace {

Result<ControlResponse> parse_control_response(const std::string& response) {
  const nlohmann::json body = try_parse_json(response.substr(std::min(response.find("\r\n\r\n"), response.size())));
  if (!body.is_object()) return fail(ErrorCode::kUnavailable, "the control plane did not respond");
  ControlResponse fields;
  for (const auto& field : body.items()) {
    if (field.value().is_string()) fields[field.key()] = field.value().get<std::string>();
  }
  if (response.starts_with("HTTP/1.1 200")) return fields;
  if (fields["code"] == wire::kNoCapacityCode) return fail(ErrorCode::kNoSpace, fields["message"]);
  // 423 means that an operation has locked the endpoint, and 429 that its project is busy. Both are retryable.
  const bool is_final = response.starts_with("HTTP/1.1 4") && !response.starts_with("HTTP/1.1 423") &&
                        !response.starts_with("HTTP/1.1 429");
  return fail(is_final ? ErrorCode::kInvalid : ErrorCode::kUnavailable, fields["message"]);
}

}  // namespace

Task<Result<ControlResponse>> post_to_control(asio::io_context& io, const Directory& directory, const char* path,
                                              const std::string& body, Clock::time_point deadline) {
  const std::string request =
      fmt::format("POST {} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{}", path,
                  body.size(), body);
  std::string response;
  if (Result<Fd> socket = directory.connect_to_control(wire::kWakeSocket)) {
    Stream control(io, std::move(*socket));
    control.set_deadline(deadline);
    for (bool is_connected = co_await control.write(request); is_connected;) {
      const std::string_view bytes = co_await control.read_some();
      response += bytes;
      is_connected = !bytes.empty();
    }
  }
  co_return parse_control_response(response);
}

}  // namespace helium::proxy
