#include "pageserver/changes/shard_requests.h"

#include <algorithm>

namespace helium::pageserver {

std::future<Result<nlohmann::json>> ShardRequests::send(uint32_t number, const TimelineState& a, const TimelineState& b,
                                                        nlohmann::json request) const {
  for (const auto& [name, state] : {std::pair("a", a), {"b", b}})
    request[name] = {{"timeline_id", to_string(state.timeline->id().timeline)}, {"lsn", to_string(state.lsn)}};
  request["shards"] = striping.count;
  request["stripe_blocks"] = striping.stripe_blocks;
  request["timeout_ms"] = std::clamp<int64_t>((deadline - Clock::now()) / std::chrono::milliseconds(1), 0, INT32_MAX);
  return std::async(call, number, std::move(request));
}

ShardRequests ShardRequests::of_received(const nlohmann::json& request) {
  return {{request.at("shards").get<uint32_t>(), request.at("stripe_blocks").get<uint32_t>()},
          Clock::now() + std::chrono::milliseconds(request.at("timeout_ms").get<uint32_t>())};
}

Status ShardRequests::check_still_owned(const TimelineState& state) const {
  const pg::BlockOwnership owned = state.timeline->store()->ownership();
  if (owned.includes({owned.number, striping})) return {};
  return fail(ErrorCode::kUnavailable, "the project was split during the comparison", "Try again.");
}

}  // namespace helium::pageserver
