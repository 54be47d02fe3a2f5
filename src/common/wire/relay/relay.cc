#include "common/wire/relay/relay.h"

#include <algorithm>
#include <array>
#include "common/base/text/json.h"

namespace helium::wire {
namespace {

// Both lists are in the order of their enumerations.
constexpr std::array<std::string_view, 14> kRelayKindNames{
    "link",       "postgres",   "agent_http", "peer_postgres", "wake_socket", "console_socket", "confirm_route",
    "saved_role", "claims_key", "wake",       "peer_status",   "cancel",      "ready",          "may_serve"};
constexpr std::array<std::string_view, 5> kRelayStatusNames{"ok", "not_found", "outdated", "unavailable", "refused"};

std::string relay_frame(const nlohmann::json& message) {
  const std::string text = message.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
  std::string frame;
  for (const int shift : {24, 16, 8, 0}) frame += static_cast<char>(text.size() >> shift);
  return frame + text;
}

std::unexpected<Error> malformed_relay_message() {
  return fail(ErrorCode::kCorrupt, "a message of the relay is malformed");
}

}  // namespace

bool is_file_name(std::string_view name) {
  return !name.empty() && name.size() <= 200 && name[0] != '.' && !name.contains('/') && !name.contains('\0');
}

std::string encode_relay_request(const RelayRequest& request) {
  nlohmann::json out{{"kind", kRelayKindNames[static_cast<size_t>(request.kind)]}};
  if (!request.id.empty()) out["id"] = request.id;
  if (!request.dir.empty()) out["dir"] = request.dir;
  if (!request.link.empty()) out["link"] = request.link;
  if (request.port != 0) out["port"] = request.port;
  if (!request.argument.empty()) out["argument"] = request.argument;
  if (!request.token.empty()) out["token"] = request.token;
  return relay_frame(out);
}

std::string encode_relay_response(const RelayResponse& response) {
  return relay_frame({{"status", kRelayStatusNames[static_cast<size_t>(response.status)]}, {"body", response.body}});
}

Result<RelayRequest> parse_relay_request(std::string_view text) try {
  const nlohmann::json in = parse_json(text);
  const auto kind = std::ranges::find(kRelayKindNames, in.at("kind").get<std::string>());
  if (kind == kRelayKindNames.end()) return malformed_relay_message();
  RelayRequest request{.kind = static_cast<RelayKind>(kind - kRelayKindNames.begin()),
                       .id = in.value("id", ""),
                       .dir = in.value("dir", ""),
                       .link = in.value("link", ""),
                       .argument = in.value("argument", ""),
                       .token = in.value("token", "")};
  if (const auto port = in.find("port"); port != in.end()) {
    if (!port->is_number_unsigned() || port->get<uint64_t>() > UINT16_MAX) return malformed_relay_message();
    request.port = port->get<uint16_t>();
  }
  for (const std::string* name : {&request.id, &request.dir}) {
    if (!name->empty() && !is_file_name(*name)) return malformed_relay_message();
  }
  return request;
} catch (const nlohmann::json::exception&) {  // Its message could quote the token.
  return malformed_relay_message();
}

Result<RelayResponse> parse_relay_response(std::string_view text) try {
  const nlohmann::json in = parse_json(text);
  const auto status = std::ranges::find(kRelayStatusNames, in.at("status").get<std::string>());
  if (status == kRelayStatusNames.end()) return malformed_relay_message();
  return RelayResponse{static_cast<RelayStatus>(status - kRelayStatusNames.begin()), in.value("body", "")};
} catch (const nlohmann::json::exception&) {
  return malformed_relay_message();
}

}  // namespace helium::wire
