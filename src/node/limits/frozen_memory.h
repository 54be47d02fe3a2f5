// Decides which frozen endpoints must stop to free memory (docs/concepts/scale-to-zero.md). The functions are pure.

#pragma once

#include <algorithm>
#include <span>
#include <vector>

#include "node/limits/sizing.h"

namespace helium::limits {

// Returns the memory that frozen endpoints may hold while the guarantees of running ones add up to `guaranteed_units`.
inline uint64_t frozen_budget_bytes(Capacity capacity, double guaranteed_units) {
  const uint64_t guaranteed_bytes = std::min(capacity.memory_bytes, wire::memory_of_units(guaranteed_units));
  return std::min(capacity.memory_bytes / 10, capacity.memory_bytes - guaranteed_bytes);
}

// Takes the memory of each frozen endpoint, newest first, and returns the indexes of those to stop. An endpoint stays
// if it fits beside the newer ones that stay, so one that exceeds the whole budget displaces no other.
inline std::vector<size_t> frozen_over_budget(std::span<const uint64_t> used_bytes, uint64_t budget_bytes) {
  std::vector<size_t> stopped;
  for (size_t i = 0; i < used_bytes.size(); ++i) {
    if (used_bytes[i] > budget_bytes)
      stopped.push_back(i);
    else
      budget_bytes -= used_bytes[i];
  }
  return stopped;
}

}  // namespace helium::limits
