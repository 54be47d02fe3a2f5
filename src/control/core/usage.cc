#include "control/core/usage.h"

#include "common/base/text/fields.h"
#include "common/state/error_codes.h"
#include "control/clients/storage_api.h"
#include "control/store/documents.h"

namespace helium::control {

struct StoredUsage {
  state::UnixMillis keep_until = 0;
  UsageByBranch branches;
};
HELIUM_REQUIRED_FIELDS(Usage, active_seconds, compute_seconds)
HELIUM_REQUIRED_FIELDS(StoredUsage, keep_until, branches)

namespace {

constexpr const char* kUsageKind = "usage";
constexpr int kRetainedPeriods = 200;

std::string usage_id(const TenantId& tenant, Period period, state::UnixMillis time) {
  const auto [begin, end] = period_containing(period, time);
  return fmt::format("{} {} {}", to_string(tenant), begin, end);
}

}  // namespace

Usage total_usage(const UsageByBranch& usage) {
  Usage total;
  for (const auto& [branch, each] : usage) total += each;
  return total;
}

std::pair<state::UnixMillis, state::UnixMillis> period_containing(Period period, state::UnixMillis time) {
  using namespace std::chrono;
  const state::UnixMillis length = period == Period::kHour ? 3'600'000 : 86'400'000;
  if (period != Period::kMonth) return {time / length * length, (time / length + 1) * length};
  const year_month_day today{sys_days(days(time / length))};
  const year_month_day first = today.year() / today.month() / 1;
  return {sys_days(first).time_since_epoch().count() * length,
          sys_days(first + months(1)).time_since_epoch().count() * length};
}

Result<UsageByBranch> load_usage(const state::Cluster& cluster, const TenantId& tenant, Period period,
                                 state::UnixMillis time) {
  HELIUM_ASSIGN(StoredUsage stored, load_document<StoredUsage>(cluster, kUsageKind, usage_id(tenant, period, time)));
  return std::move(stored.branches);
}

Status add_usage(const state::Cluster& cluster, const std::map<TenantId, UsageByBranch>& added,
                 state::UnixMillis time) {
  std::vector<state::Document> documents;
  for (const auto& [tenant, branches] : added) {
    for (const Period period : {Period::kHour, Period::kDay, Period::kMonth}) {
      const auto [begin, end] = period_containing(period, time);
      StoredUsage stored{end + kRetainedPeriods * (end - begin)};
      HELIUM_ASSIGN(stored.branches, load_usage(cluster, tenant, period, time));
      // Fold before adding, because `added` may have a branch that is newer than `cluster.config`.
      if (const state::TenantConfig* config = cluster.config.find_tenant(tenant))
        fold_purged_branches(*config, stored.branches, &Usage::compute_seconds);
      for (const auto& [branch, usage] : branches) stored.branches[branch] += usage;
      documents.push_back({kUsageKind, usage_id(tenant, period, time), to_string(tenant), json_text(stored)});
    }
  }
  return documents.empty() ? Status() : cluster.state().put(documents);
}

Status delete_old_usage(const state::Cluster& cluster, state::UnixMillis now) {
  return cluster.state().remove_below(kUsageKind, "keep_until", now);
}

bool has_quota(const state::TenantConfig& tenant) { return tenant.project.settings.quota.has_value(); }

Status check_quota(const state::Cluster& cluster, const Endpoint& endpoint) {
  const state::TenantConfig* tenant = cluster.config.find_tenant(endpoint.tenant);
  if (tenant == nullptr || !has_quota(*tenant)) return {};
  const state::ProjectQuota quota = *tenant->project.settings.quota;
  const auto check = [](const char* name, std::optional<int64_t> setting, double used) -> Status {
    const int64_t limit = setting.value_or(0);
    if (limit == 0 || used < static_cast<double>(limit)) return {};
    return fail(kNotAllowed, fmt::format("the project has reached its {} quota of {}", name, limit),
                "Raise the quota in the project's settings.");
  };
  HELIUM_ASSIGN(const UsageByBranch month, load_usage(cluster, tenant->id, Period::kMonth, state::unix_millis()));
  HELIUM_TRY(check("active_time_seconds", quota.active_time_seconds, total_usage(month).active_seconds));
  HELIUM_TRY(check("compute_time_seconds", quota.compute_time_seconds, total_usage(month).compute_seconds));
  if (quota.logical_size_bytes.value_or(0) == 0 || !endpoint.is_primary()) return {};
  HELIUM_ASSIGN(
      const auto size,
      clients::call_pageserver(cluster.config, "GET", clients::timeline_path({tenant->id, endpoint.timeline}) + "/size",
                               nullptr, std::chrono::seconds(5)));
  return check("logical_size_bytes", quota.logical_size_bytes,
               static_cast<double>(clients::number_field(size, "logical_bytes")));
}

}  // namespace helium::control
