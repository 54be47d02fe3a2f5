#include "compute/vfs/shared/index_order.h"

#include <algorithm>
#include <cstdlib>
#include <cstring>

namespace helium::vfs {
namespace {

constexpr uint32_t kPageEnd = 8192, kSpecialAt = 16, kBtreeOpaqueAt = kPageEnd - 16;

uint32_t u16_at(const std::byte* page, uint32_t at) {
  uint16_t value;
  std::memcpy(&value, page + at, sizeof value);
  return value;
}

}  // namespace

bool may_be_btree_leaf(const std::byte* page) {
  constexpr uint32_t kLeaf = 1, kDeleted = 4, kCycleIdMax = 0xFF7F;
  return u16_at(page, kSpecialAt) == kBtreeOpaqueAt &&
         (u16_at(page, kBtreeOpaqueAt + 12) & (kLeaf | kDeleted)) == kLeaf &&
         u16_at(page, kBtreeOpaqueAt + 14) <= kCycleIdMax;
}

bool may_be_heap_page(const std::byte* page) { return u16_at(page, kSpecialAt) == kPageEnd; }

void IndexOrder::load(const std::byte* leaf) {
  constexpr uint32_t kLowerAt = 12, kItemsAt = 24, kTidBytes = 6, kNormalItem = 1, kAltTid = 0x2000, kPosting = 0x2000;
  count_ = 0;
  position_ = -1;
  const auto block_at = [&](uint32_t at) { return u16_at(leaf, at) << 16 | u16_at(leaf, at + 2); };
  for (uint32_t item = kItemsAt; item + 4 <= std::min(u16_at(leaf, kLowerAt), kBtreeOpaqueAt); item += 4) {
    const uint32_t pointer = u16_at(leaf, item) | u16_at(leaf, item + 2) << 16, tuple = pointer & 0x7FFF;
    if ((pointer >> 15 & 3) != kNormalItem || tuple >= kBtreeOpaqueAt) continue;
    uint32_t at = tuple, tids = 1;
    if (u16_at(leaf, tuple + kTidBytes) & kAltTid) {  // The item is the high key, or has a list of heap tuples.
      const uint32_t status = u16_at(leaf, tuple + 4);
      tids = status & kPosting ? status & 0xFFF : 0;
      at += block_at(tuple);
    }
    for (; tids > 0 && at < kBtreeOpaqueAt && count_ < kBlocksMax; --tids, at += kTidBytes)
      if (count_ == 0 || blocks_[count_ - 1] != block_at(at)) blocks_[count_++] = block_at(at);
  }
}

int IndexOrder::find(uint32_t blkno) const {
  int nearest = -1;
  for (int i = 0; i < count_; ++i)
    if (blocks_[i] == blkno && (nearest < 0 || std::abs(i - position_) < std::abs(nearest - position_))) nearest = i;
  return nearest;
}

std::span<const uint32_t> IndexOrder::on_fetch(uint32_t blkno) {
  const int found = find(blkno);
  if (found < 0 || found == position_) return {};
  const int direction = position_ < 0 || std::abs(found - position_) > kGapMax ? 0 : found > position_ ? 1 : -1;
  if (direction != direction_) window_ = 0;
  if (direction != direction_ || (predicted_ - found) * direction < 0) predicted_ = found;
  direction_ = direction;
  position_ = found;
  if (direction == 0) return {};
  window_ = std::clamp(2 * window_, 4, kWindowMax);
  if (std::abs(predicted_ - found) > window_ / 2) return {};
  const int before = predicted_;
  predicted_ = std::clamp(found + direction * window_, 0, count_ - 1);
  return {blocks_ + (direction > 0 ? before + 1 : predicted_), static_cast<size_t>(std::abs(predicted_ - before))};
}

}  // namespace helium::vfs
