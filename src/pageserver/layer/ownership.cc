#include "pageserver/layer/ownership.h"

#include <fmt/format.h>

namespace helium::layer {

bool owns_key(const pg::BlockOwnership& ownership, const Key& key) {
  if (ownership.striping.count == 1) return true;
  switch (key.kind()) {
    case KeyKind::kRelBlock: return ownership.owns(key.rel(), key.blkno());
    case KeyKind::kTwophase:
    case KeyKind::kAuxFile:
    case KeyKind::kReplOrigin:
    case KeyKind::kSourceTimes:
    case KeyKind::kSlruSize:
    case KeyKind::kSlruBlock: return ownership.number == 0;
    default: return true;
  }
}

Status check_owned(const pg::BlockOwnership& ownership, const Key& key) {
  if (owns_key(ownership, key)) return {};
  return fail(ErrorCode::kUnavailable, fmt::format("shard {} of {} does not own {}", ownership.number,
                                                   ownership.striping.count, to_string(key)));
}

uint64_t count_owned_blocks(const pg::BlockOwnership& ownership, const KeyRange& blocks) {
  const pg::Striping& striping = ownership.striping;
  if (striping.count == 1 || blocks.start.kind() != KeyKind::kRelBlock || blocks.start.rel().forknum != pg::Fork::kMain)
    return ownership.number == 0 ? blocks.end.blkno() - blocks.start.blkno() : 0;
  const uint64_t stripe = striping.stripe_blocks, period = stripe * striping.count;
  const uint64_t first_owned = (ownership.number - striping.owner_of(blocks.start.rel(), 0)) % striping.count * stripe;
  const auto owned_before = [&](uint64_t block) {
    return block / period * stripe + std::clamp(block % period, first_owned, first_owned + stripe) - first_owned;
  };
  return owned_before(blocks.end.blkno()) - owned_before(blocks.start.blkno());
}

Status TreeOwnership::narrow(const pg::BlockOwnership& wanted) {
  const MutexLock lock(mutex_);
  const pg::BlockOwnership current = get();
  if (!pg::is_valid_shard_count(wanted.striping.count) || wanted.striping.stripe_blocks == 0 ||
      wanted.number != number_ || !(wanted.includes(current) || current.includes(wanted))) {
    return fail(ErrorCode::kInvalid,
                fmt::format("shard {} of {} with stripes of {} blocks cannot become shard {} of {} with stripes of {}",
                            number_, current.striping.count, current.striping.stripe_blocks, wanted.number,
                            wanted.striping.count, wanted.striping.stripe_blocks));
  }
  if (wanted.includes(current)) return {};
  striping_ = wanted.striping;
  for (const auto& [subscriber, on_narrowed] : subscribers_) on_narrowed();
  return {};
}

void TreeOwnership::subscribe(const void* subscriber, std::function<void()> on_narrowed) {
  const MutexLock lock(mutex_);
  subscribers_[subscriber] = std::move(on_narrowed);
}

void TreeOwnership::unsubscribe(const void* subscriber) {
  const MutexLock lock(mutex_);
  subscribers_.erase(subscriber);
}

}  // namespace helium::layer
