// LatencyHistogram counts waits by duration, in buckets whose upper bounds double from 25 µs to 13 s.

#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <numeric>

namespace helium::vfs {

struct LatencyHistogram {
  static constexpr size_t kBounds = 20;
  static constexpr uint64_t bound_micros(size_t bucket) { return uint64_t{25} << bucket; }

  std::array<uint64_t, kBounds + 1> counts{};  // The last bucket has no upper bound.
  uint64_t sum_micros = 0;
  uint64_t longest_micros = 0;

  void add(uint64_t micros) {
    size_t bucket = 0;
    while (bucket < kBounds && micros > bound_micros(bucket)) ++bucket;
    ++counts[bucket];
    sum_micros += micros;
    if (micros > longest_micros) longest_micros = micros;
  }
  uint64_t count() const { return std::accumulate(counts.begin(), counts.end(), uint64_t{0}); }
  // Returns an upper bound on the given percentile.
  uint64_t percentile_micros(uint64_t percent) const {
    uint64_t below = 0;
    for (size_t bucket = 0; bucket < kBounds && bound_micros(bucket) < longest_micros; ++bucket)
      if ((below += counts[bucket]) * 100 >= count() * percent) return bound_micros(bucket);
    return longest_micros;
  }
};

}  // namespace helium::vfs
