// The size of an endpoint in compute units (CU), which the control plane passes to the agent. A plain value.

#pragma once

#include <cstdint>

namespace helium::wire {

// One unit is one core and this much memory.
inline constexpr uint64_t kBytesPerUnit = uint64_t{4} << 30;
inline constexpr double kUnitsMin = 0.25, kUnitsMax = 1024;
// The field "code" of the control plane's error response if no machine can guarantee an endpoint's minimum size.
inline constexpr const char* kNoCapacityCode = "NO_CAPACITY";

struct ComputeUnits {
  double min = 1;  // The endpoint is guaranteed this size.
  double max = 1;  // The endpoint is limited to this size.
  friend bool operator==(const ComputeUnits&, const ComputeUnits&) = default;
};

// Returns the memory of a number of units in bytes. The result is rounded down to whole megabytes, so that the kernel
// stores it unchanged.
constexpr uint64_t memory_of_units(double units) { return static_cast<uint64_t>(units * (kBytesPerUnit >> 20)) << 20; }
constexpr double units_of_memory(uint64_t bytes) { return static_cast<double>(bytes) / kBytesPerUnit; }

}  // namespace helium::wire
