// Lets shard 0 use the blocks of the other shards in a comparison (docs/internals/diff.md#shards). Thread safe.

#pragma once

#include <functional>
#include <future>
#include <nlohmann/json.hpp>

#include "pageserver/changes/history_search.h"

namespace helium::pageserver {

// Sends a request to a shard and returns its response. The shard finds the states in the request's fields "a" and "b".
using CallShard = std::function<Result<nlohmann::json>(uint32_t number, const nlohmann::json& request)>;

// One comparison uses one striping on all shards, so that exactly one shard is responsible for each block.
struct ShardRequests {
  pg::Striping striping{};
  Clock::time_point deadline = Clock::time_point::max();
  CallShard call{};  // Only shard 0 has it.

  // Adds the states, the striping and the remaining time to `request`, and sends it on another thread.
  std::future<Result<nlohmann::json>> send(uint32_t number, const TimelineState& a, const TimelineState& b,
                                           nlohmann::json request) const;
  // Reads what send() has added. Throws nlohmann::json::exception.
  static ShardRequests of_received(const nlohmann::json& request);

  // Returns kUnavailable unless this shard still has all its blocks under `striping`. Each shard must call it after its
  // part of the work, because a split may have removed versions meanwhile.
  Status check_still_owned(const TimelineState& state) const;
};

}  // namespace helium::pageserver
