// Derives the defaults of PostgreSQL's settings and of the cache from the endpoint's size
// (docs/operations/compute-units.md). The functions are pure.

#pragma once

#include <algorithm>
#include <cmath>
#include <map>
#include <string>

#include "common/wire/compute_units.h"

namespace helium::agent {

// Shared memory follows the minimum size, because only that memory is guaranteed. The rest follows the maximum.
inline std::map<std::string, std::string> sized_settings(wire::ComputeUnits units, int pg_version) {
  const auto megabytes = [](double part) { return std::to_string(wire::memory_of_units(part) >> 20) + "MB"; };
  const auto count = [&](double per_unit, long lowest, long highest) {
    return std::to_string(std::clamp(std::lround(per_unit * units.max), lowest, highest));
  };
  std::map<std::string, std::string> settings{{"shared_buffers", megabytes(units.min / 4)},
                                              {"effective_cache_size", megabytes(units.max * 3 / 4)},
                                              {"max_connections", count(400, 100, 4000)},
                                              {"max_worker_processes", count(2, 8, 128)},
                                              {"max_parallel_workers", count(1, 2, 64)}};
  if (pg_version == 18) settings["io_workers"] = count(4, 8, 32);
  if (pg_version >= 19) settings["io_min_workers"] = settings["io_max_workers"] = count(4, 8, 32);
  return settings;
}

// Returns the highest default for the cache's disk space, in bytes.
inline uint64_t sized_cache_bytes(wire::ComputeUnits units) { return 4 * wire::memory_of_units(units.max); }

}  // namespace helium::agent
