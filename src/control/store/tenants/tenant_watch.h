// These classes let a periodic task skip the tenants that have not changed since its previous run. Each call needs a
// Cluster that was loaded after the previous call. Not thread safe.

#pragma once

#include "control/store/cluster.h"

namespace helium::state {

class TenantWatch {
 public:
  // Returns the tenants that were added, changed or removed since the previous call, including changes to their
  // timelines. The first call returns "all tenants", and so does a call that cannot determine the changes.
  TenantScope take_changes(const Cluster& cluster);

 private:
  Revision revision_ = 0;
};

// Keeps the set of the tenants that meet a condition.
class TenantFilter {
 public:
  explicit TenantFilter(bool (*condition)(const TenantConfig&)) : condition_(condition) {}
  // Returns the ids of the matching tenants. All of them are in `cluster.config`.
  const std::set<TenantId>& matches(const Cluster& cluster);

 private:
  bool (*const condition_)(const TenantConfig&);
  TenantWatch watch_;
  std::set<TenantId> matches_;
};

// Removes the entries of the tenants of `scope` from a map whose keys are timelines, and returns them.
template <typename T>
std::map<TenantTimelineId, T> extract_tenants(std::map<TenantTimelineId, T>& map, const TenantScope& scope) {
  if (!scope) return std::exchange(map, {});
  std::map<TenantTimelineId, T> extracted;
  for (const TenantId& tenant : *scope) {
    for (auto at = map.lower_bound({tenant, {}}); at != map.end() && at->first.tenant == tenant;)
      extracted.insert(map.extract(at++));
  }
  return extracted;
}

}  // namespace helium::state
