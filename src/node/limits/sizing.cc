#include "node/limits/sizing.h"

#include <algorithm>
#include <cmath>

namespace helium::limits {
namespace {

// Few endpoints are busy at the same moment, and a lack of processor time only slows them down.
constexpr double kGuaranteesPerCore = 4;

}  // namespace

Capacity endpoint_capacity(Capacity machine, std::optional<uint64_t> memory_bytes) {
  const uint64_t bytes = std::min(machine.memory_bytes, memory_bytes.value_or(machine.memory_bytes / 4 * 3));
  return {machine.cores, bytes >> 20 << 20};
}

std::optional<std::string_view> missing_resource(Capacity capacity, double units) {
  if (wire::memory_of_units(units) > capacity.memory_bytes) return "memory";
  if (units > kGuaranteesPerCore * capacity.cores) return "processor time";
  return std::nullopt;
}

GroupLimits limits_for(wire::ComputeUnits units, Capacity capacity) {
  const uint64_t limit_bytes = std::min(wire::memory_of_units(units.max), capacity.memory_bytes);
  return {.cpu_weight = units.min,
          .cores = units.max < capacity.cores ? std::optional(units.max) : std::nullopt,
          .guaranteed_bytes = wire::memory_of_units(units.min),
          .limit_bytes = limit_bytes,
          .tasks = static_cast<uint64_t>(1000 + 1000 * std::min(units.max, 9.0))};
}

uint64_t next_memory_limit(uint64_t wanted_bytes, const GroupUsage& usage) {
  if (wanted_bytes >= usage.limit_bytes) return wanted_bytes;
  // A limit just above the held memory would kill a query that is still growing, so half of the limit stays free.
  return std::max(wanted_bytes, std::min(usage.limit_bytes, 2 * usage.used_bytes));
}

double current_units(double used_cores, const GroupUsage& usage, double max_units) {
  const double used = std::max(std::min(used_cores, max_units), wire::units_of_memory(usage.used_bytes));
  const double highest = std::max(max_units, wire::units_of_memory(usage.limit_bytes));
  return std::max(wire::units_of_memory(usage.guaranteed_bytes), std::min(std::ceil(used * 4) / 4, highest));
}

}  // namespace helium::limits
