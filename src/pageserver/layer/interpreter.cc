#include "pageserver/layer/interpreter.h"

#include <algorithm>

#include "common/base/check.h"
#include "pageserver/layer/ownership.h"

namespace helium::layer {

void LiveBlocks::add(const KeyRange& blocks) {
  if (blocks.empty()) return;
  CHECK(runs_.empty() || runs_.back().end <= blocks.start);
  runs_.push_back(blocks);
}

bool LiveBlocks::contains(const Key& key) const {
  if (key.kind() == KeyKind::kRelZeroRange) return contains(Key::rel_block(key.rel(), key.blkno()));
  return !key.is_block() || count({key, key.next()}) > 0;
}

uint64_t LiveBlocks::count(const KeyRange& keys, const pg::BlockOwnership& ownership) const {
  uint64_t blocks = 0;
  for (auto run = std::ranges::upper_bound(runs_, keys.start, {}, &KeyRange::end);
       run != runs_.end() && run->start < keys.end; ++run) {
    blocks += count_owned_blocks(ownership, run->intersect(keys));
  }
  return blocks;
}

void LiveBlocks::replace(const KeyRange& fork, const LiveBlocks& source) {
  const auto own = std::ranges::lower_bound(runs_, fork.start, {}, &KeyRange::start);
  const auto other = std::ranges::lower_bound(source.runs_, fork.start, {}, &KeyRange::start);
  const bool had_blocks = own != runs_.end() && fork.contains(*own),
             has_blocks = other != source.runs_.end() && fork.contains(*other);
  if (had_blocks && has_blocks)
    *own = *other;
  else if (had_blocks)
    runs_.erase(own);
  else if (has_blocks)
    runs_.insert(own, *other);
}

}  // namespace helium::layer
