// Handlers for the write history and the size of branches and shards. They send requests only to the pageserver.
#include "control/api/call.h"
#include "control/clients/storage_api.h"
#include "control/core/hidden_snapshots.h"
#include "control/store/history_timelines.h"
#include "control/clients/shard_overview.h"

namespace helium::api {
namespace {

json branch_history(Call& call) {
  const state::UnixMillis now = state::unix_millis();
  const state::UnixMillis from = call.query["from"].time(), to = std::min(call.query["to"].time(now), now);
  if (from >= to) call.query["from"].reject("must be in the past, and before the end of the range");
  const std::string path = fmt::format("{}/write_history?from_ms={}&to_ms={}&buckets={}",
                                       clients::timeline_path({call.project().id, call.branch().id}), from, to,
                                       call.query["buckets"].integer(1, 240, 120));
  if (call.branch().creation) reject_request(kObjectLocked, "the branch is being created", "Try again later.");
  const json history =
      or_throw(clients::call_pageserver(call.cluster.config, "GET", path, nullptr, std::chrono::seconds(20)));
  json view{{"now", rfc3339(now)},
            {"retained_from", rfc3339(history.at("retained_from_ms").get<int64_t>())},
            {"from", rfc3339(history.at("buckets").at(0).at("time_ms").get<int64_t>())},
            {"to", rfc3339(to)},
            {"oldest_lsn", history.at("oldest_lsn")},
            {"last_lsn", history.at("last_lsn")}};
  for (const json& bucket : history.at("buckets")) {
    view["buckets"].push_back({{"time", rfc3339(bucket.at("time_ms").get<int64_t>())},
                               {"lsn", bucket.at("lsn")},
                               {"wal_bytes", bucket.at("wal_bytes")}});
  }
  return view;
}

json project_storage(Call& call) {
  const size_t limit = call.query["limit"].integer(1, 100, 50);
  const state::TenantConfig& tenant = call.project();
  std::map<std::string, const state::TimelineConfig*> sorted;  // By cursor, which begins with the creation time.
  for (const state::TimelineConfig& each : tenant.timelines) {
    if (each.creation || &state::current_timeline_of(tenant, each) != &each || control::is_hidden_snapshot(each.branch))
      continue;
    sorted[fmt::format("{:015}-{}", each.branch.created_at, each.branch.id)] = &each;
  }
  json response{{"branches", json::array()}, {"pagination", json::object()}};
  bool is_reachable = true;
  const auto fetch_size = [&](const state::TimelineConfig& timeline) -> json {
    if (!is_reachable) return json::object();
    const Result<json> fetched =
        clients::call_pageserver(call.cluster.config, "GET", clients::timeline_path({tenant.id, timeline.id}) + "/size",
                                 nullptr, std::chrono::seconds(5));
    is_reachable = fetched || fetched.error().code != ErrorCode::kTimeout;
    return fetched.value_or(json::object());
  };
  auto it = sorted.upper_bound(call.query["cursor"].text());
  for (; it != sorted.end() && response["branches"].size() < limit; ++it) {
    const state::Branch& branch = it->second->branch;
    json size = fetch_size(*it->second);
    // A recovered branch also occupies the timelines that it had before.
    for (const state::TimelineConfig* earlier = state::predecessor_of(tenant, *it->second); earlier != nullptr;
         earlier = state::predecessor_of(tenant, *earlier)) {
      const json more = fetch_size(*earlier);
      for (const char* name : {"physical_bytes", "history_bytes"}) {
        if (size.contains(name)) size[name] = clients::number_field(size, name) + more.value(name, uint64_t{0});
      }
    }
    json& view =
        response["branches"].emplace_back(json{{"branch_id", branch.id},
                                               {"name", branch.is_listed() ? it->second->branch_name : branch.label},
                                               {"kind", branch.is_listed()                        ? "branch"
                                                        : branch.is_snapshot() && !branch.deleted ? "snapshot"
                                                                                                  : "deleted"},
                                               {"is_archived", size.value("is_archived", false)}});
    for (const char* name : {"logical_bytes", "physical_bytes", "history_bytes"}) view[name] = size.value(name, json());
  }
  if (it != sorted.end()) response["pagination"]["cursor"] = std::prev(it)->first;
  return response;
}

json project_shards(Call& call) {
  const state::TenantConfig& tenant = call.project();
  json response{{"split_phase", enum_name(tenant.shard_map.phase)}, {"former_count", tenant.shard_map.former_count()}};
  for (const clients::ShardOverview& each : clients::fetch_shard_overview(call.cluster.config, tenant))
    response["shards"].push_back(each.public_fields());
  return response;
}

}  // namespace

Routes storage_routes() {
  using enum Permission;
  return {
      {"GET", "B/history", kRead, branch_history},
      {"GET", "P/storage", kRead, project_storage},
      {"GET", "P/shards", kRead, project_shards},
  };
}

}  // namespace helium::api
