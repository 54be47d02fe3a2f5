// Decides how each step of a split changes the shard map. The function is pure.

#pragma once

#include "common/object_store/shard_map.h"

namespace helium::pageserver {

enum class SplitStep { kBegin, kCommit, kFinish, kCancel };

struct SplitRequest {
  uint32_t epoch = 0;  // of the map that the caller has seen
  // These two are for kBegin.
  uint32_t shards = 0;
  std::optional<uint32_t> stripe_blocks{};
};
HELIUM_FIELDS(SplitRequest, epoch, shards, stripe_blocks)

// Returns the next map, or `map` itself if that is the result of this same request.
// Errors: kExists for any other change of the epoch, and kInvalid if the step is not possible.
Result<ShardMap> map_after_step(const ShardMap& map, SplitStep step, const SplitRequest& request);

}  // namespace helium::pageserver
