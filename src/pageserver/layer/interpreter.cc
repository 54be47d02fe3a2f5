#include "pageserver/layer/interpreter.h"

#include <algorithm>

#include "common/base/check.h"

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

uint64_t LiveBlocks::count(const KeyRange& keys) const {
  uint64_t blocks = 0;
  for (auto run = std::ranges::upper_bound(runs_, keys.start, {}, &KeyRange::end);
       run != runs_.end() && run->start < keys.end; ++run) {
    const KeyRange overlap = run->intersect(keys);
    blocks += overlap.end.blkno() - overlap.start.blkno();
  }
  return blocks;
}

}  // namespace helium::layer
