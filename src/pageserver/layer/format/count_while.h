// count_while() returns how many of the indices [0, count) satisfy `predicate`. The predicate must be true for a prefix
// of the indices and false for all others. The function uses binary search and calls `predicate` about log2(count)
// times.

#pragma once

#include <cstddef>

namespace helium {

template <typename Predicate>
size_t count_while(size_t count, const Predicate& predicate) {
  size_t low = 0;
  size_t high = count;
  while (low < high) {
    const size_t middle = low + (high - low) / 2;
    if (predicate(middle)) {
      low = middle + 1;
    } else {
      high = middle;
    }
  }
  return low;
}

}  // namespace helium
