// Queries the pageservers for tenants and timelines that could not be loaded or attached, and for archived timelines.
// Results are keyed by id. A pageserver that does not respond quickly contributes nothing.

#pragma once

#include <map>
#include <set>
#include <string>

#include "control/clients/storage_api.h"

namespace helium::clients {

struct TenantProblem {
  std::string state;  // "broken", "unattached", "detached" or "moving".
  std::string reason;
};
std::map<TenantId, TenantProblem> find_tenant_problems(const state::ClusterConfig& config);

struct InactiveTimelines {
  std::map<std::string, std::string> broken;
  std::set<std::string> archived;
};
InactiveTimelines find_inactive_timelines(const state::ClusterConfig& config, const TenantId& tenant);

}  // namespace helium::clients
