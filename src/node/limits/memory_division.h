// Divides the memory of a machine, so that the limits of its endpoints add up to no more than it has
// (docs/decisions/0067-memory-is-divided.md). The function is pure.

#pragma once

#include <cstdint>
#include <vector>

namespace helium::limits {

struct MemoryClaim {
  uint64_t guaranteed_bytes = 0, used_bytes = 0, max_bytes = 0;
  bool is_frozen = false;  // A frozen endpoint has no guarantee.
};

// A frozen endpoint may allocate this much for a clean stop, even if the machine has no unassigned memory.
inline constexpr uint64_t kStopReserveBytes = 128 << 20;

// Returns a limit in bytes for each claim. The guarantees must fit into `capacity_bytes`.
//
// Each endpoint gets its guarantee or what it uses. The rest is divided so that all running endpoints can grow by the
// same amount, and frozen ones get what remains after that. If the memory in use does not fit in addition to the
// guarantees, the endpoints that exceed theirs the most get a limit below what they use.
std::vector<uint64_t> divide_memory(uint64_t capacity_bytes, std::vector<MemoryClaim> claims);

}  // namespace helium::limits
