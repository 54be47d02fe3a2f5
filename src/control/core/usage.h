// Records the running time of endpoints by project and branch, for each UTC hour, day and month, and checks the quotas.
#pragma once

#include <algorithm>
#include <functional>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "common/state/endpoint.h"
#include "control/store/cluster.h"

namespace helium::control {

struct Usage {
  double active_seconds = 0;
  double compute_seconds = 0;  // active_seconds multiplied by the endpoint's size in compute units.
  void operator+=(const Usage& added) {
    active_seconds += added.active_seconds;
    compute_seconds += added.compute_seconds;
  }
};
using UsageByBranch = std::map<std::string, Usage>;
Usage total_usage(const UsageByBranch& usage);

// The entry with this id holds the sum of the purged branches that have no entry of their own. The id is stored.
inline constexpr const char* kPurgedBranchesId = "purged-branches";
inline constexpr size_t kPurgedBranchEntriesMax = 50;

// Keeps the entries of the tenant's branches, and of the kPurgedBranchEntriesMax purged ones for which `size_of` is
// largest. Moves the amounts of the others to kPurgedBranchesId, so the total does not change. Does no I/O.
template <typename Amount, typename SizeOf = std::identity>
void fold_purged_branches(const state::TenantConfig& tenant, std::map<std::string, Amount>& by_branch,
                          SizeOf size_of = {}) {
  if (by_branch.size() <= kPurgedBranchEntriesMax) return;
  std::set<std::string_view> retained{kPurgedBranchesId};
  for (const state::TimelineConfig& each : tenant.timelines) retained.insert(each.branch.id);
  std::vector<decltype(by_branch.begin())> purged;
  for (auto it = by_branch.begin(); it != by_branch.end(); ++it) {
    if (!retained.contains(it->first)) purged.push_back(it);
  }
  std::ranges::sort(purged, std::greater(), [&](auto it) { return std::invoke(size_of, it->second); });
  for (size_t i = kPurgedBranchEntriesMax; i < purged.size(); ++i) {
    by_branch[kPurgedBranchesId] += purged[i]->second;
    by_branch.erase(purged[i]);
  }
}

enum class Period { kHour, kDay, kMonth };
// Returns the start and the exclusive end of the UTC hour, day or month that contains `time`.
std::pair<state::UnixMillis, state::UnixMillis> period_containing(Period period, state::UnixMillis time);

// Returns the project's usage in the period that contains `time`, by branch id or kPurgedBranchesId.
Result<UsageByBranch> load_usage(const state::Cluster& cluster, const TenantId& tenant, Period period,
                                 state::UnixMillis time);
// Adds to the stored usage. Only one thread of one process may call it.
Status add_usage(const state::Cluster& cluster, const std::map<TenantId, UsageByBranch>& added, state::UnixMillis time);
// Deletes old usage records: hourly ones after 200 hours, daily ones after 200 days, and monthly ones after 200 months.
Status delete_old_usage(const state::Cluster& cluster, state::UnixMillis now);

// Returns true if the project may have a quota. Does no I/O.
bool has_quota(const state::TenantConfig& tenant);
// Returns kNotAllowed if the endpoint's project has used up this month's quota of running time, or if the endpoint's
// branch exceeds its size quota.
Status check_quota(const state::Cluster& cluster, const Endpoint& endpoint);

}  // namespace helium::control
