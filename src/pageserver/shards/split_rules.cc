#include "pageserver/shards/split_rules.h"

#include <fmt/format.h>

namespace helium::pageserver {
namespace {

Status add_new_shards(ShardMap& map, const SplitRequest& request) {
  if (!pg::is_valid_shard_count(request.shards) || request.shards <= map.count())
    return fail(ErrorCode::kInvalid, fmt::format("cannot split {} shards into {}", map.count(), request.shards),
                fmt::format("Choose a higher power of two, up to {}.", pg::kShardsMax));
  const uint32_t stripe_blocks = request.stripe_blocks.value_or(map.stripe_blocks);
  if (stripe_blocks == 0 || (stripe_blocks != map.stripe_blocks && map.count() > 1))
    return fail(ErrorCode::kInvalid, "the size of a stripe must be positive, and only the first split can choose it");
  map.stripe_blocks = stripe_blocks;
  map.splits.resize(request.shards, map.epoch);
  return {};
}

}  // namespace

Result<ShardMap> map_after_step(const ShardMap& map, SplitStep step, const SplitRequest& request) {
  using enum SplitPhase;
  constexpr std::pair<SplitPhase, SplitPhase> kPhases[] = {
      {kNone, kCopying}, {kCopying, kSwitching}, {kSwitching, kNone}, {kCopying, kNone}};
  const auto [before, after] = kPhases[static_cast<size_t>(step)];
  if (map.epoch == request.epoch + 1 && map.phase == after &&
      (step != SplitStep::kBegin || map.count() == request.shards))
    return map;
  if (map.epoch != request.epoch)
    return fail(ErrorCode::kExists, fmt::format("the shard map has epoch {}, not {}", map.epoch, request.epoch),
                "Read it again.");
  // Without a split, a cancellation uses up the epoch, which a request to begin one could still take.
  if (map.phase != before && !(step == SplitStep::kCancel && map.phase == kNone))
    return fail(ErrorCode::kInvalid, map.phase == kNone      ? "no split is running"
                                     : map.phase == kCopying ? "a split is running and is not committed yet"
                                                             : "the split is already committed");
  ShardMap next = map;
  ++next.epoch;
  next.phase = after;
  if (step == SplitStep::kBegin) HELIUM_TRY(add_new_shards(next, request));
  if (step == SplitStep::kCancel) next.splits.resize(map.former_count());
  return next;
}

}  // namespace helium::pageserver
