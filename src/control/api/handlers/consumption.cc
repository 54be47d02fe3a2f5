// Handlers for the consumption history. The only supported metric is compute_unit_seconds.
#include "control/api/access/authorize.h"
#include "control/api/call.h"

namespace helium::api {
namespace {

constexpr size_t kTimeframesMax = 200;

// Returns the timeframes with usage, keyed by branch, or under "" for the whole project. Returns only the first `limit`
// branches that match `is_included`, so that memory depends on the page size and not on the number of branches.
std::map<std::string, json> timeframes_of(Call& call, const TenantId& tenant, bool by_branch, size_t limit,
                                          const std::function<bool(const std::string&)>& is_included) {
  const std::string granularity = call.query["granularity"].required().one_of({"hourly", "daily", "monthly"});
  const control::Period period = granularity == "hourly"  ? control::Period::kHour
                                 : granularity == "daily" ? control::Period::kDay
                                                          : control::Period::kMonth;
  std::map<std::string, json> timeframes;
  size_t count = 0;
  for (state::UnixMillis time = call.query["from"].required().time(), to = call.query["to"].required().time();
       time < to;) {
    if (++count > kTimeframesMax)
      call.query["from"].reject(fmt::format("must be at most {} timeframes before 'to'", kTimeframesMax));
    const auto [begin, end] = control::period_containing(period, time);
    const control::UsageByBranch stored = or_throw(control::load_usage(call.cluster, tenant, period, time));
    for (const auto& [branch, usage] :
         by_branch ? stored : control::UsageByBranch{{"", control::total_usage(stored)}}) {
      if (!is_included(branch)) continue;
      const json metric{{"metric_name", "compute_unit_seconds"}, {"value", std::llround(usage.compute_seconds)}};
      timeframes[branch].push_back(
          {{"timeframe_start", rfc3339(begin)}, {"timeframe_end", rfc3339(end)}, {"metrics", json::array({metric})}});
      if (timeframes.size() > limit) timeframes.erase(std::prev(timeframes.end()));
    }
    time = end;
  }
  return timeframes;
}

json consumption(Call& call, bool by_branch) {
  const auto is_requested = [&](const char* list, const std::string& id) {
    return call.query[list].text(id).contains(id);
  };
  const size_t limit = call.query["limit"].integer(1, 1000, by_branch ? 100 : 10);
  const std::string cursor = call.query["cursor"].text();
  std::map<std::string, TenantId> tenants;
  for (const state::TenantConfig& each : call.cluster.config.tenants) {
    if (role_in_project(call, each) && is_requested("project_ids", to_string(each.id)))
      tenants[to_string(each.id)] = each.id;
  }
  json response;
  json& list = response[by_branch ? "branches" : "projects"] = json::array();
  for (auto it = tenants.lower_bound(cursor.substr(0, 32)); it != tenants.end() && list.size() < limit; ++it) {
    const auto is_included = [&](const std::string& id) {
      return it->first + id > cursor && is_requested("branch_ids", id);
    };
    for (const auto& [branch, timeframes] :
         timeframes_of(call, it->second, by_branch, limit - list.size(), is_included)) {
      const json period{{"period_id", control::uuid_from_seed(it->first)},
                        {"period_plan", "self_hosted"},
                        {"period_start", timeframes[0]["timeframe_start"]},
                        {"consumption", timeframes}};
      list.push_back({{"project_id", it->first}, {"periods", json::array({period})}});
      if (by_branch) list.back()["branch_id"] = branch;
      response["pagination"]["cursor"] = it->first + branch;
    }
  }
  return response;
}

}  // namespace

Routes consumption_routes() {
  using enum Permission;
  return {{"GET", "consumption_history/v2/projects", kRead, [](Call& call) { return consumption(call, false); }},
          {"GET", "consumption_history/v2/branches", kRead, [](Call& call) { return consumption(call, true); }}};
}

}  // namespace helium::api
