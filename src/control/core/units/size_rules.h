// Decides which sizes an endpoint may have. The functions are pure, and allow all sizes while compute-limits is off.

#pragma once

#include "common/state/config.h"
#include "common/state/endpoint.h"

namespace helium::control {

// Returns the minimum size of a new endpoint for which the user has chosen none.
// With limits it is the smallest size, because each running endpoint takes its minimum from the machine's capacity.
inline double default_min_units(const state::ClusterConfig& config) {
  return config.compute_limits.enabled ? wire::kUnitsMin : 1;
}

// Returns kInvalidRequest if the endpoint's settings need more shared memory than half of its memory limit. PostgreSQL
// would start with them, and be killed once its buffers fill. Does no I/O, so the cluster lock may be held.
Status check_settings_fit_size(const state::ClusterConfig& config, const Endpoint& endpoint);

// Returns kNotAllowed if a caller of the API raises a size above the setting compute-units-max. Does no I/O.
Status check_size_is_allowed(const state::ClusterConfig& config, const state::ApiSettings& before,
                             const state::ApiSettings& after);

}  // namespace helium::control
