// Handlers for the charts, sessions and slow queries of an endpoint. They query PostgreSQL through the agent's own
// session, which does not count as activity, and they never start an endpoint.
#include <regex>

#include "common/base/quantity.h"
#include "common/state/endpoint.h"
#include "control/api/access/authorize.h"
#include "control/api/call.h"
#include "control/api/monitoring/time_series.h"
#include "control/api/views.h"
#include "control/api/monitoring/sampler.h"

namespace helium::api {

namespace {

json endpoint_metrics(Call& call) {
  const state::Endpoint endpoint = call.endpoint(call.path["endpoint"]);
  const std::string since = call.query["since"].text("1h");
  const Result<uint64_t> seconds = parse_duration(since.ends_with('m') ? since + "in" : since);
  if (!seconds || *seconds > kChartRetentionSeconds)
    call.query["since"].reject("must be a duration of at most 14 days, such as 30m, 6h or 7d");
  const TimeSeries series = current_series(call.cluster, endpoint);
  return series_view(series, state::unix_millis() / 1000, static_cast<int64_t>(*seconds));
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
