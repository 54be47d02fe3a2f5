// Queries the safekeepers and pageservers about every branch and applies the rules of health.h.
// `helium status`, `helium doctor` and the metrics of helium_control all report this one result.

#pragma once

#include <map>
#include <string>

#include "common/state/config.h"
#include "control/clients/health.h"
#include "control/clients/safekeeper_listing.h"
#include "control/store/state_store.h"

namespace helium::clients {

// Never fails: a daemon that does not respond is part of the result. The call blocks for a few seconds if a daemon
// hangs, and for up to five more while a daemon that lacks committed WAL makes no progress. Safe from any thread.
StorageHealth check_storage_health(const state::ClusterConfig& config);

// Repeats check_storage_health() without any work for the branches that stay dormant and healthy. Not thread safe.
class StorageHealthMonitor {
 public:
  // `changed_tenants` are those that differ from the previous call's `config`, and must be all in the first call. The
  // result has their branches, all branches with a finding, and all whose health may have changed.
  StorageHealth check(const state::ClusterConfig& config, const state::TenantScope& changed_tenants);

 private:
  std::map<uint64_t, SafekeeperListing> listings_;  // By safekeeper id.
  std::map<uint64_t, bool> safekeepers_up_, pageservers_up_;
  std::set<TenantTimelineId> unhealthy_;
};

}  // namespace helium::clients
