// Decodes arbitrary text as each message between a node and the control plane. What decodes must survive a round trip,
// and must not count as proven without the join token.

#include "common/base/check.h"
#include "node/daemons/node_messages.h"
#include "node/daemons/restart_messages.h"

namespace {

using namespace helium;
using namespace helium::node;

template <typename... Messages>
void check_round_trips(std::string_view text) {
  const auto check = []<typename Message>(const Result<Message>& decoded) {
    if (!decoded) return;
    const std::string encoded = encode_message(*decoded);
    CHECK(encode_message(decode_message<Message>(encoded).value()) == encoded);
  };
  (check(decode_message<Messages>(text)), ...);
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const std::string text(reinterpret_cast<const char*>(data), size);
  // The fuzzer would need long to find the names of the fields, so the input is also tried as their values.
  for (const char* field : {"", "daemons", "orders", "labels", "pg_versions", "proof", "key", "blockers"}) {
    const std::string message = *field == '\0' ? text : "{\"" + std::string(field) + "\":" + text + "}";
    check_round_trips<NodeReport, ReportResponse, JoinRequest, JoinResponse, ProvenMessage, RestartResponse>(message);
    if (const auto proven = decode_message<ProvenMessage>(message))
      CHECK(!is_proven(*proven, "token", {}, JoinDirection::kRequest));
  }
  if (const auto key = state::parse_node_key(text)) CHECK(state::parse_node_key(state::format_node_key(*key)) == *key);
  (void)state::parse_node_roles(text);
  return 0;
}
