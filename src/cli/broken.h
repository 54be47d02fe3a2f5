// What the pageserver could not load or attach, and why, by id. Nothing if it does not answer soon.

#pragma once

#include <map>
#include <string>

#include "cli/config.h"

namespace helium::cli {

struct TenantTrouble {
  std::string state;  // "broken", "unattached", "detached", "moving"
  std::string why;
};
std::map<TenantId, TenantTrouble> troubled_tenants(const ClusterConfig& config);
std::map<std::string, std::string> broken_timelines(const ClusterConfig& config, const TenantId& tenant);

}  // namespace helium::cli
