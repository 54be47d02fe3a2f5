// What the pageserver could not load or attach, and why, and what it has archived, by id. Nothing if it does not answer soon.

#pragma once

#include <map>
#include <set>
#include <string>

#include "storage_client/storage_api.h"

namespace helium::storage_client {

struct TenantTrouble {
  std::string state;  // "broken", "unattached", "detached", "moving"
  std::string why;
};
std::map<TenantId, TenantTrouble> troubled_tenants(const ClusterConfig& config);

struct UnusualTimelines {
  std::map<std::string, std::string> broken;
  std::set<std::string> archived;
};
UnusualTimelines unusual_timelines(const ClusterConfig& config, const TenantId& tenant);

}  // namespace helium::storage_client
