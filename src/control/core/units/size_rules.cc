#include "control/core/units/size_rules.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/base/quantity.h"
#include "common/state/error_codes.h"
#include "control/core/endpoints/inherited_settings.h"
#include "control/core/endpoints/shared_memory_estimate.h"

namespace helium::control {

Status check_settings_fit_size(const state::ClusterConfig& config, const Endpoint& endpoint) {
  if (!config.compute_limits.enabled) return {};
  const double needed = estimate_shared_memory(effective_pg_settings(config, endpoint.tenant, endpoint.settings));
  const uint64_t allowed = wire::memory_of_units(endpoint.api_settings.max_units) / 2;
  if (needed <= static_cast<double>(allowed)) return {};
  return fail(kInvalidRequest,
              fmt::format("the settings need more than the {} of shared memory that an endpoint of {} CU may have",
                          format_size(allowed), endpoint.api_settings.max_units),
              "Lower shared_buffers or max_connections, or raise the endpoint's maximum size.");
}

Status check_size_is_allowed(const state::ClusterConfig& config, const state::ApiSettings& before,
                             const state::ApiSettings& after) {
  const double highest = config.compute_limits.units_max;
  if (!config.compute_limits.enabled || (after.min_units <= std::max(highest, before.min_units) &&
                                         after.max_units <= std::max(highest, before.max_units)))
    return {};
  return fail(kNotAllowed, fmt::format("an endpoint can have at most {} CU on this server", highest),
              "The server's operator can raise the setting compute-units-max.");
}

}  // namespace helium::control
