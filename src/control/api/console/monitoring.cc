// Handlers for the charts, sessions and slow queries of an endpoint. They query PostgreSQL through the agent's own
// session, which does not count as activity, and they never start an endpoint.
#include <regex>

#include "common/base/quantity.h"
#include "common/base/text/json.h"
#include "common/base/threads/mutex.h"
#include "common/http/client.h"
#include "common/state/endpoint.h"
#include "control/api/access/authorize.h"
#include "control/api/call.h"
#include "control/api/console/background.h"
#include "control/api/console/time_series.h"
#include "control/api/views.h"
#include "control/clients/storage_api.h"
#include "control/core/computes/assignments.h"
#include "control/core/computes/node_calls.h"

namespace helium::api {

// The agent reports these numbers under the same names.
HELIUM_FIELD_LIST(EndpointSample, connections, active_connections, lag_bytes, commits, rollbacks, rows_written,
                  buffer_hits, buffer_misses, cache_hits, cache_misses)

namespace {

constexpr std::chrono::seconds kStatisticsTimeout{3};
constexpr int64_t kSampleSpacingSeconds = 5;

// Returns the agent's response, or nullopt if the endpoint is not running.
Result<std::optional<json>> fetch_statistics(const state::Cluster& cluster, const state::Endpoint& endpoint,
                                             const std::string& topic) {
  const auto is_running = [&] { return control::compute_state(cluster, endpoint) == state::ComputeState::kRunning; };
  if (!is_running()) return std::nullopt;
  const Result<std::string> text =
      http::expect_ok(control::call_agent(cluster, endpoint, "GET", "/v1/statistics/" + topic, "", kStatisticsTimeout));
  if (!text && !is_running()) return std::nullopt;
  if (!text) return fail(text.error());
  // Names and queries use the encoding of their database, so replace bytes that are not valid UTF-8.
  json body = try_parse_json(parse_json(json_text(*text)).get<std::string>());
  if (!body.is_object()) return fail(ErrorCode::kCorrupt, "the endpoint's statistics are malformed");
  return std::optional<json>(std::in_place, std::move(body));
}

class EndpointSampler {
 public:
  // Takes a sample, unless the endpoint is not running or has just been sampled.
  void sample(const state::Cluster& cluster, const state::Endpoint& endpoint) {
    const int64_t now = state::unix_millis() / 1000;
    const EndpointSample last = last_sample(endpoint.id());
    if (now - last.time < kSampleSpacingSeconds) return;
    const std::optional<json> counters = fetch_statistics(cluster, endpoint, "counters").value_or(std::nullopt);
    if (!counters) return;
    EndpointSample sample{.time = now, .logical_bytes = last.logical_bytes};
    const auto read_number = [&](const char* name, auto& value) {
      if (counters->contains(name) && counters->at(name).is_number()) value = counters->at(name).get<double>();
    };
    visit_fields(sample, read_number);
    double started_at = 0;
    read_number("started_at", started_at);
    sample.started_at = static_cast<int64_t>(std::clamp(started_at, 0.0, 1e15));
    if (now / 60 != last.time / 60) {  // The pageserver lists all relations for this, so request it once a minute.
      const auto size = clients::call_pageserver(cluster.config, "GET",
                                                 clients::timeline_path({endpoint.tenant, endpoint.timeline}) + "/size",
                                                 nullptr, kStatisticsTimeout);
      if (size) sample.logical_bytes = static_cast<double>(clients::number_field(*size, "logical_bytes"));
    }
    const MutexLock lock(mutex_);
    series_[endpoint.id()].add(sample);
  }
  void remove_old_series() {
    const int64_t oldest = state::unix_millis() / 1000 - TimeSeries::kRetentionSeconds;
    const MutexLock lock(mutex_);
    std::erase_if(series_, [&](const auto& each) { return each.second.samples().back().time < oldest; });
  }
  TimeSeries series_of(const std::string& id) {
    const MutexLock lock(mutex_);
    return series_.contains(id) ? series_.at(id) : TimeSeries();
  }

 private:
  EndpointSample last_sample(const std::string& id) {
    const MutexLock lock(mutex_);
    return series_.contains(id) ? series_.at(id).samples().back() : EndpointSample();
  }

  Mutex mutex_;
  std::map<std::string, TimeSeries> series_ GUARDED_BY(mutex_);  // By endpoint id. None is empty.
} endpoint_sampler;

json endpoint_metrics(Call& call) {
  const state::Endpoint endpoint = call.endpoint(call.path["endpoint"]);
  const std::string since = call.query["since"].text("1h");
  const Result<uint64_t> seconds = parse_duration(since.ends_with('m') ? since + "in" : since);
  if (!seconds || *seconds > TimeSeries::kRetentionSeconds)
    call.query["since"].reject("must be a duration of at most 24 hours, such as 30m or 6h");
  endpoint_sampler.sample(call.cluster, endpoint);
  json view =
      endpoint_sampler.series_of(endpoint.id()).view(state::unix_millis() / 1000 - static_cast<int64_t>(*seconds));
  view["interval_seconds"] = kSampleInterval.count();
  return view;
}

// Cuts each query before a password, as in ALTER ROLE or a connection string. PostgreSQL keeps these in the text.
void hide_passwords_in_queries(json& rows) {
  static const std::regex kPassword(R"(password(\s{1,200}((e|u&)?'|\$[a-z_]{0,63}\$)|=[^$]))", std::regex::icase);
  for (json& row : rows) {
    if (!row.contains("query") || !row["query"].is_string()) continue;
    const std::string query = row["query"].get<std::string>();
    if (std::smatch found; std::regex_search(query, found, kPassword))
      row["query"] = found.prefix().str() + found.str().substr(0, std::string_view("password").size()) + " [hidden]";
  }
}

// Returns the agent's lists for `topic`. `empty` has the same fields, for an endpoint that is not running.
json statistics_response(Call& call, const std::string& topic, json empty) {
  const state::Endpoint endpoint = call.endpoint(call.path["endpoint"]);
  authorize(call, Permission::kReadRows, {.timeline = &call.branch(endpoint.branch_id)});  // Statements quote values.
  const std::optional<json> found = or_throw(fetch_statistics(call.cluster, endpoint, topic));
  empty["state"] = found ? "ok" : "asleep";
  if (found) empty.update(*found);
  hide_passwords_in_queries(empty[topic]);
  return empty;
}

json list_sessions(Call& call) {
  return statistics_response(call, "sessions", {{"sessions", json::array()}, {"locks", json::array()}});
}

json list_slow_queries(Call& call) { return statistics_response(call, "queries", {{"queries", json::array()}}); }

void enable_slow_queries(Call& call) {
  call.branch(call.path["branch"] = call.endpoint(call.path["endpoint"]).branch_id);
  submit_catalog_changes(
      call, [](const control::Catalog&) { return std::vector<control::CatalogChange>{{"put_statements_function"}}; });
}

}  // namespace

void sample_running_endpoints(const state::Cluster& cluster, control::Engine& engine) {
  if (!people::has_users(cluster)) return;
  std::map<TenantId, std::vector<state::Endpoint>> by_project;
  for (const state::Endpoint& endpoint : control::running_endpoints(cluster)) {
    if (!endpoint.is_point_in_time) by_project[endpoint.tenant].push_back(endpoint);
  }
  for (const auto& [tenant, endpoints] : by_project) {
    engine.start_task({"charts"}, to_string(tenant), [endpoints](state::Cluster& own) {
      for (const state::Endpoint& endpoint : endpoints) endpoint_sampler.sample(own, endpoint);
    });
  }
  endpoint_sampler.remove_old_series();
}

// Sessions and slow queries need the permission to read passwords, because the text of a query can contain any data.
Routes monitoring_routes() {
  using enum Permission;
  return {
      {"GET", "P/endpoints/:endpoint/metrics", kRead, endpoint_metrics},
      {"GET", "P/endpoints/:endpoint/sessions", kPasswords, list_sessions},
      {"GET", "P/endpoints/:endpoint/slow_queries", kPasswords, list_slow_queries},
      {"POST", "P/endpoints/:endpoint/slow_queries/enable", kAllProjects, operations_response, enable_slow_queries},
  };
}

}  // namespace helium::api
