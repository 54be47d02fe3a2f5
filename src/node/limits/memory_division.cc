#include "node/limits/memory_division.h"

#include <algorithm>
#include <bit>

#include "node/limits/frozen_memory.h"

namespace helium::limits {
namespace {

uint64_t limit_with_growth(const MemoryClaim& claim, uint64_t growth_bytes) {
  return std::max(claim.guaranteed_bytes, std::min(claim.max_bytes, claim.used_bytes + growth_bytes));
}

}  // namespace

std::vector<uint64_t> divide_memory(uint64_t capacity_bytes, std::vector<MemoryClaim> claims) {
  const auto total = [&](bool of_frozen, uint64_t growth_bytes) {
    uint64_t sum = 0;
    for (const MemoryClaim& each : claims)
      sum += each.is_frozen == of_frozen ? limit_with_growth(each, growth_bytes) : 0;
    return sum;
  };
  // Frozen endpoints within their budget are stopped cleanly when their memory is needed.
  const uint64_t frozen_budget = frozen_budget_bytes({.memory_bytes = capacity_bytes}, 0);
  while (true) {
    const uint64_t over_budget = std::max(total(true, 0), frozen_budget) - frozen_budget;
    if (total(false, 0) + over_budget <= capacity_bytes) break;
    const auto excess = [&](const MemoryClaim& each) {
      return each.is_frozen && over_budget == 0 ? 0 : limit_with_growth(each, 0) - each.guaranteed_bytes;
    };
    MemoryClaim& largest = *std::ranges::max_element(claims, {}, excess);
    if (excess(largest) == 0) break;
    largest.used_bytes = 0;
  }
  // Returns the largest growth that fits, in whole megabytes.
  const auto largest_growth = [&](bool of_frozen, uint64_t taken_bytes) {
    uint64_t growth = 0;
    for (uint64_t step = std::bit_floor(capacity_bytes); step >= 1 << 20; step /= 2) {
      if (taken_bytes + total(of_frozen, growth + step) <= capacity_bytes) growth += step;
    }
    return growth;
  };
  const uint64_t running_growth = largest_growth(false, total(true, 0));
  const uint64_t frozen_growth = std::max(kStopReserveBytes, largest_growth(true, total(false, running_growth)));
  std::vector<uint64_t> limits;
  for (const MemoryClaim& each : claims)
    limits.push_back(limit_with_growth(each, each.is_frozen ? frozen_growth : running_growth));
  return limits;
}

}  // namespace helium::limits
