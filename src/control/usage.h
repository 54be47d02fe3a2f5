// How long endpoints ran, by project and branch, for each hour, day and month of UTC; and the quotas on it.
#pragma once

#include "control/endpoints.h"

namespace helium::control {

struct Usage {
  double active_seconds = 0;
  double compute_seconds = 0;  // the same, times the endpoint's least compute units
  void operator+=(const Usage& more) {
    active_seconds += more.active_seconds;
    compute_seconds += more.compute_seconds;
  }
};
using UsageByBranch = std::map<std::string, Usage>;
Usage total_of(const UsageByBranch& usage);

enum class Period { kHour, kDay, kMonth };
std::pair<UnixMillis, UnixMillis> period_around(Period period, UnixMillis time);

Result<UsageByBranch> load_usage(const Cluster& cluster, const TenantId& tenant, Period period, UnixMillis time);
// By one thread of one process.
Status add_usage(const Cluster& cluster, const std::map<TenantId, UsageByBranch>& more, UnixMillis time);
Status forget_old_usage(const Cluster& cluster, UnixMillis now);

// kNotAllowed when the project has used its month's time up, or the branch is too large.
Status check_quota(const Cluster& cluster, const Endpoint& endpoint);

}  // namespace helium::control
