// A set of block numbers that is stored as ranges, and that may grow into a superset to bound its memory. It is a plain
// value.

#pragma once

#include <algorithm>
#include <cstdint>
#include <utility>
#include <vector>

namespace helium::pageserver {

class BlockSet {
 public:
  using Range = std::pair<uint32_t, uint32_t>;  // the first block, and the block after the last

  // Adds blocks in any order. Ascending order is fastest.
  void add(uint32_t first, uint32_t end) {
    if (first >= end) return;
    if (!ranges_.empty() && ranges_.back().first <= first && first <= ranges_.back().second) {
      ranges_.back().second = std::max(ranges_.back().second, end);
    } else {
      ranges_.emplace_back(first, end);
    }
  }

  // Sorts the ranges, and joins those that have at most `max_gap` blocks between them.
  void normalize(uint32_t max_gap = 0) {
    std::ranges::sort(ranges_);
    size_t count = 0;
    for (const Range& range : ranges_) {
      if (count > 0 && range.first <= uint64_t{ranges_[count - 1].second} + max_gap) {
        ranges_[count - 1].second = std::max(ranges_[count - 1].second, range.second);
      } else {
        ranges_[count++] = range;
      }
    }
    ranges_.resize(count);
  }

  // Removes the blocks from `end` on.
  void truncate(uint32_t end) {
    std::erase_if(ranges_, [&](const Range& range) { return range.first >= end; });
    for (Range& range : ranges_) range.second = std::min(range.second, end);
  }

  // After normalize(), the ranges ascend and do not touch.
  const std::vector<Range>& ranges() const { return ranges_; }

 private:
  std::vector<Range> ranges_;
};

}  // namespace helium::pageserver
