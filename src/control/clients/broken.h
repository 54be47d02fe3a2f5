// Queries the pageservers for tenants and timelines that could not be loaded or attached, and for archived timelines.
// Results are keyed by id. A pageserver that does not respond quickly contributes nothing.

#pragma once

#include <map>
#include <set>
#include <string>

#include "control/clients/storage_api.h"

namespace helium::storage_client {

struct TenantTrouble {
  std::string state;  // "broken", "unattached", "detached" or "moving".
  std::string why;
};
std::map<TenantId, TenantTrouble> troubled_tenants(const ClusterConfig& config);

struct UnusualTimelines {
  std::map<std::string, std::string> broken;
  std::set<std::string> archived;
};
UnusualTimelines unusual_timelines(const ClusterConfig& config, const TenantId& tenant);

}  // namespace helium::storage_client
