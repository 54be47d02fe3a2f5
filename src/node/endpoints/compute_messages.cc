#include "node/endpoints/compute_messages.h"

#include "common/auth/credentials.h"
#include "common/base/text/json.h"
#include "node/daemons/node_messages.h"

namespace helium::wire {
HELIUM_FIELDS(ComputeUnits, min, max)
}  // namespace helium::wire

namespace helium::limits {
HELIUM_FIELDS(Capacity, cores, memory_bytes)
HELIUM_FIELDS(GroupUsage, cpu_seconds, used_bytes, guaranteed_bytes, limit_bytes, oom_kills)
HELIUM_FIELDS(RunningGroup, endpoint, at_start, usage)
HELIUM_FIELDS(MachineLoad, capacity, groups)
}  // namespace helium::limits

namespace helium::node {

struct ComputeReplyError {
  uint16_t error_code = 0;
  std::string message{}, detail{}, hint{};
};
HELIUM_FIELDS(ComputeReplyError, error_code, message, detail, hint)

std::string encode_compute_reply(const Result<ComputeReply>& reply) {
  if (reply) return encode_message(*reply) + "\n" + reply->data;
  const Error& error = reply.error();
  const ComputeReplyError encoded{static_cast<uint16_t>(error.code), error.message, error.detail, error.hint};
  return encode_message(encoded) + "\n";
}

Result<ComputeReply> decode_compute_reply(std::string_view text) {
  const size_t end = text.find('\n');
  if (end == text.npos) return fail(ErrorCode::kInvalid, "the reply of a node is incomplete");
  HELIUM_ASSIGN(const auto error, decode_message<ComputeReplyError>(text.substr(0, end)));
  if (error.error_code != 0)
    return fail(Error{static_cast<ErrorCode>(error.error_code), error.message, error.detail, error.hint});
  HELIUM_ASSIGN(ComputeReply reply, decode_message<ComputeReply>(text.substr(0, end)));
  reply.data = text.substr(end + 1);
  return reply;
}

std::string encode_machine_load(const limits::MachineLoad& load) { return encode_message(load); }

Result<limits::MachineLoad> decode_machine_load(std::string_view text) try {
  // Unlike the other messages, this one has fractions. Their conversion to an integer field must not overflow.
  const auto check_range = [](int, nlohmann::json::parse_event_t, const nlohmann::json& value) {
    if (value.is_number() && (value.get<double>() < 0 || value.get<double>() > 1e19)) throw std::out_of_range("number");
    return true;
  };
  return parse_json(text, check_range).get<limits::MachineLoad>();
} catch (const std::exception&) {
  return fail(ErrorCode::kInvalid, "the measurements of a node are malformed");
}

ComputeReply without_known_computes(ComputeReply list, const ComputeOrder& order) {
  std::ranges::sort(list.computes, {}, &ListedCompute::name);
  std::string text = list.instance;
  for (const ListedCompute& each : list.computes)
    if (each.is_running) text += encode_message(each);
  list.digest = auth::token_digest(text);
  if (!order.is_complete && list.digest == order.known_digest) list.computes.clear();
  return list;
}

}  // namespace helium::node
