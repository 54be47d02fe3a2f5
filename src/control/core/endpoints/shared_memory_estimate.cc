#include "control/core/endpoints/shared_memory_estimate.h"

#include <cstdlib>
#include <string_view>

namespace helium::control {
namespace {

// Returns the value as a count, or in bytes if it has a memory unit. A value without a unit is multiplied by `unit`.
double setting_amount(const std::string& value, double unit) {
  char* end = nullptr;
  const double number = std::strtod(value.c_str(), &end);
  double factor = 1024;
  for (const char* name : {"kB", "MB", "GB", "TB"}) {
    if (std::string_view(end).contains(name)) return number * factor;
    factor *= 1024;
  }
  return std::string_view(end).contains('B') ? number : number * unit;
}

}  // namespace

double estimate_shared_memory(const std::map<std::string, std::string>& settings) {
  constexpr double kPageBytes = 8192, kProcessBytes = 16384, kLockBytes = 400;
  const auto amount = [&](const std::string& name, double default_value, double unit = 1) {
    const double value = settings.contains(name) ? setting_amount(settings.at(name), unit) : 0;
    return value > 0 ? value : default_value;
  };
  double buffers = 0;
  for (const auto& [name, value] : settings) {
    if (name.ends_with("_buffers") && name != "temp_buffers") buffers += amount(name, 0, kPageBytes);
  }
  const double processes = amount("max_connections", 100) + amount("max_prepared_transactions", 0) +
                           amount("autovacuum_max_workers", 3) + amount("autovacuum_worker_slots", 16);
  const double locks = amount("max_locks_per_transaction", 64) + amount("max_pred_locks_per_transaction", 64);
  return buffers + processes * (kProcessBytes + amount("track_activity_query_size", 1024) + locks * kLockBytes);
}

}  // namespace helium::control
