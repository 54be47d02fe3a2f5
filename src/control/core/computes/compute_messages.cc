#include "control/core/computes/compute_messages.h"

#include "control/node/node_messages.h"

namespace helium::control {

struct ComputeReplyError {
  uint16_t error_code = 0;
  std::string message{}, detail{}, hint{};
};
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE_WITH_DEFAULT(ComputeReplyError, error_code, message, detail, hint)

std::string encode_compute_reply(const Result<ComputeReply>& reply) {
  if (reply) return node::encode_message(*reply) + "\n" + reply->data;
  const Error& error = reply.error();
  const ComputeReplyError encoded{static_cast<uint16_t>(error.code), error.message, error.detail, error.hint};
  return node::encode_message(encoded) + "\n";
}

Result<ComputeReply> decode_compute_reply(std::string_view text) {
  const size_t end = text.find('\n');
  if (end == text.npos) return fail(ErrorCode::kInvalid, "the reply of a node is incomplete");
  HELIUM_ASSIGN(const auto error, node::decode_message<ComputeReplyError>(text.substr(0, end)));
  if (error.error_code != 0)
    return fail(Error{static_cast<ErrorCode>(error.error_code), error.message, error.detail, error.hint});
  HELIUM_ASSIGN(ComputeReply reply, node::decode_message<ComputeReply>(text.substr(0, end)));
  reply.data = text.substr(end + 1);
  return reply;
}

}  // namespace helium::control
