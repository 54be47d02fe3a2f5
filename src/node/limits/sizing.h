// Computes limits, capacity and usage from compute units (docs/operations/compute-units.md). The functions are pure.

#pragma once

#include <cstdint>
#include <optional>
#include <string_view>

#include "common/wire/compute_units.h"

namespace helium::limits {

// What all endpoints of a machine may use together.
struct Capacity {
  double cores = 0;
  uint64_t memory_bytes = 0;
};

// Returns the part of the machine that endpoints may use. Without `memory_bytes`, a quarter of the memory is left to
// storage, the proxy and the system.
Capacity endpoint_capacity(Capacity machine, std::optional<uint64_t> memory_bytes);

// Returns the resource that is too small for guarantees that add up to `units`: "memory" or "processor time". Returns
// nullopt if they fit.
std::optional<std::string_view> missing_resource(Capacity capacity, double units);

struct GroupLimits {
  double cpu_weight = 1;        // The share of busy cores, relative to a group with the kernel's default.
  std::optional<double> cores;  // The limit on processor time, if there is one.
  uint64_t guaranteed_bytes = 0, limit_bytes = 0;
  uint64_t tasks = 0;  // The limit on processes and threads.
};
GroupLimits limits_for(wire::ComputeUnits units, Capacity capacity);

// What the kernel reports about a group. The counters begin at its creation.
struct GroupUsage {
  double cpu_seconds = 0;
  uint64_t used_bytes = 0;  // The memory that the kernel cannot reclaim. It excludes the page cache.
  uint64_t guaranteed_bytes = 0, limit_bytes = 0;
  uint64_t oom_kills = 0;  // The number of processes that the kernel has killed for lack of memory.
};

// Returns the memory limit closest to `wanted_bytes` that makes the kernel kill no process of the group.
uint64_t next_memory_limit(uint64_t wanted_bytes, const GroupUsage& usage);

// Returns the size in units that an endpoint is charged for: the larger of the cores and the memory that it uses,
// rounded up to a quarter. The result is at least its guarantee, and at most `max_units` or its memory limit.
double current_units(double used_cores, const GroupUsage& usage, double max_units);

}  // namespace helium::limits
