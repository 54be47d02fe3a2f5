// Handlers for the consumption history. The only supported metric is compute_unit_seconds.
#include "control/api/views.h"

namespace helium::control_api {
namespace {

constexpr size_t kTimeframesMax = 200;

// Returns the timeframes with usage, keyed by branch, or under "" for the whole project. Returns only the first `limit`
// branches that match `is_wanted`, so that memory depends on the page size and not on the number of branches.
std::map<std::string, json> timeframes_of(Call& call, const TenantId& tenant, bool by_branch, size_t limit,
                                          const std::function<bool(const std::string&)>& is_wanted) {
  const std::string granularity = call.query["granularity"].required().one_of({"hourly", "daily", "monthly"});
  const Period period = granularity == "hourly" ? Period::kHour : granularity == "daily" ? Period::kDay : Period::kMonth;
  std::map<std::string, json> timeframes;
  size_t count = 0;
  for (UnixMillis time = call.query["from"].required().time(), to = call.query["to"].required().time(); time < to;) {
    if (++count > kTimeframesMax) call.query["from"].reject(fmt::format("must be at most {} timeframes before 'to'", kTimeframesMax));
    const auto [begin, end] = period_around(period, time);
    const UsageByBranch stored = must(load_usage(call.cluster, tenant, period, time));
    for (const auto& [branch, usage] : by_branch ? stored : UsageByBranch{{"", total_of(stored)}}) {
      if (!is_wanted(branch)) continue;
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
  const auto is_asked = [&](const char* list, const std::string& id) { return call.query[list].text(id).contains(id); };
  const size_t limit = call.query["limit"].integer(1, 1000, by_branch ? 100 : 10);
  const std::string cursor = call.query["cursor"].text();
  std::map<std::string, TenantId> tenants;
  for (const TenantConfig& each : call.cluster.config.tenants) {
    if (call.may_see(each) && is_asked("project_ids", to_string(each.id))) tenants[to_string(each.id)] = each.id;
  }
  json answer;
  json& list = answer[by_branch ? "branches" : "projects"] = json::array();
  for (auto at = tenants.lower_bound(cursor.substr(0, 32)); at != tenants.end() && list.size() < limit; ++at) {
    const auto is_wanted = [&](const std::string& id) { return at->first + id > cursor && is_asked("branch_ids", id); };
    for (const auto& [branch, timeframes] :
         timeframes_of(call, at->second, by_branch, limit - list.size(), is_wanted)) {
      const json period{{"period_id", uuid_of(at->first)}, {"period_plan", "self_hosted"},
                        {"period_start", timeframes[0]["timeframe_start"]}, {"consumption", timeframes}};
      list.push_back({{"project_id", at->first}, {"periods", json::array({period})}});
      if (by_branch) list.back()["branch_id"] = branch;
      answer["pagination"]["cursor"] = at->first + branch;
    }
  }
  return answer;
}

}  // namespace

Routes consumption_routes() {
  return {{"GET", "consumption_history/v2/projects", [](Call& call) { return consumption(call, false); }},
          {"GET", "consumption_history/v2/branches", [](Call& call) { return consumption(call, true); }}};
}

}  // namespace helium::control_api
