// Handlers for the PostgreSQL logs of a branch's endpoints. The log files are read again for each request.
#include <fmt/format.h>
#include <memory>
#include <semaphore>

#include "common/base/log_file.h"
#include "common/base/quantity.h"
#include "common/state/json_documents.h"
#include "common/state/endpoint.h"
#include "control/api/access/authorize.h"
#include "control/api/call.h"
#include "control/core/computes/node_calls.h"
#include "control/core/endpoints/postgres_log.h"
#include "control/core/operations/named_lock.h"
#include "node/endpoints/compute_messages.h"

namespace helium::api {
namespace {

constexpr const char* kLogSource = "pg_endpoint";
constexpr size_t kLogPageBytes = 256 << 10;  // Total size of the messages, before JSON escaping.
constexpr state::UnixMillis kLogWindowMax = 7 * 86'400'000;

struct LogWindow {
  state::UnixMillis from, upto;  // `upto` is exclusive.
};

LogWindow read_log_window(const Input& input, const char* default_length) {
  const Input since = input["since"], start = input["start_time"];
  if (since && start) since.reject("cannot be combined with start_time");
  const std::string length = since.text(default_length);
  const Result<uint64_t> seconds = parse_duration(length.ends_with('m') ? length + "in" : length);
  if (!seconds || *seconds > kLogWindowMax / 1000)
    since.reject("must be a duration of at most 7 days, such as 30m, 6h or 7d");
  const state::UnixMillis upto = input["end_time"].time(state::unix_millis() + 1);
  const LogWindow window{start.time(upto - 1000 * static_cast<state::UnixMillis>(*seconds)), upto};
  if (window.from > upto || upto - window.from > kLogWindowMax)
    start.reject("must be before end_time, by at most 7 days");
  return window;
}

// Calls `visit` for each record in the requested window. The `key` that it passes sorts by time and is stable across
// requests.
void visit_logs(
    Call& call, const Input& input, const char* default_length,
    const std::function<void(const std::string& key, const state::Endpoint&, const control::PostgresRecord&)>& visit) {
  const LogWindow window = read_log_window(input, default_length);
  const std::vector<state::Endpoint> endpoints = call.endpoints_of(call.branch());
  if (input["source"].one_of({kLogSource, "function", "storage"}) != kLogSource) return;
  // Each search may use 60 MB and a full CPU, so only a few run at a time, and only one for each project.
  static std::counting_semaphore<> free_slots(4);
  const control::NamedLock named_lock("logs " + to_string(call.project().id), std::chrono::seconds(1));
  if (!named_lock || !free_slots.try_acquire_for(std::chrono::seconds(1)))
    reject_request(kObjectLocked, "another log search is running", "Try again later.");
  const std::shared_ptr<void> slot(nullptr, [](void*) { free_slots.release(); });
  for (const state::Endpoint& endpoint : endpoints) {
    const std::string id = endpoint.id();
    std::string text;
    for (int age = kLogFiles - 1; age >= 0; --age) {
      const std::string file = age == 0 ? "postgres.log" : fmt::format("postgres.log.{}", age);
      const Result<node::ComputeReply> read =
          control::fetch_endpoint_file(call.cluster, endpoint, file, 2 * kLogFileBytes, window.from / 1000 - 2);
      if (read) text += read->data;
      if (!read && read.error().code == ErrorCode::kUnavailable)
        reject_request(kTemporarilyUnavailable, "the node with an endpoint's log does not respond", "Try again later.");
    }
    std::map<state::UnixMillis, int> seen;
    control::visit_postgres_log(text, [&](const control::PostgresRecord& record) {
      if (record.time >= window.from && record.time < window.upto)
        visit(fmt::format("{:015}.{}.{:06}", record.time, id, seen[record.time]++), endpoint, record);
    });
  }
}

json log_view(const state::Endpoint& endpoint, const control::PostgresRecord& record) {
  return {{"timestamp", rfc3339(record.time)}, {"source", kLogSource},
          {"service_name", "postgres"},        {"entity_id", endpoint.id()},
          {"severity_text", record.severity},  {"severity_number", record.severity_number},
          {"message", record.message},         {"attributes", {{"pid", record.pid}}}};
}

using LogPage = std::map<std::string, std::pair<state::Endpoint, control::PostgresRecord>,
                         std::function<bool(const std::string&, const std::string&)>>;

// Builds the response for one page of log records, with as many of them as fit into kLogPageBytes.
json log_page_view(const LogPage& page, bool is_truncated) {
  json response{{"logs", json::array()}, {"is_truncated", false}};
  size_t bytes = 0;
  for (const auto& [key, each] : page) {
    response["logs"].push_back(log_view(each.first, each.second));
    bytes += each.second.message.size();
    const bool is_last = key == page.rbegin()->first;
    if (is_last ? is_truncated : bytes >= kLogPageBytes) {
      response.update({{"is_truncated", true}, {"next_cursor", key}});
      break;
    }
  }
  return response;
}

json query_logs(Call& call) {
  authorize(call, Permission::kReadRows, {.timeline = &call.branch()});  // Errors and statements quote values.
  const Input input = call.body;
  for (const char* name : {"logql", "scope_name", "trace_id"}) input[name].reject_if_set();
  const std::map<std::string, int> severity_numbers{{"trace", 1}, {"debug", 5},  {"info", 9},
                                                    {"warn", 13}, {"error", 17}, {"fatal", 21}};
  const int min_severity =
      severity_numbers.at(input["minimum_severity"].one_of({"trace", "debug", "info", "warn", "error", "fatal"}));
  const std::string severity = input["severity_text"].text(), substring = input["body_contains"].text(),
                    cursor = input["cursor"].text();
  const bool is_postgres = input["service_name"].text("postgres") == "postgres",
             is_ascending = input["sort_order"].one_of({"desc", "asc"}) == "asc";
  const size_t limit = input["limit"].integer(1, 1000, 100);
  const auto comes_before = [&](const std::string& a, const std::string& b) { return is_ascending ? a < b : b < a; };
  LogPage page(comes_before);
  bool is_truncated = false;
  visit_logs(
      call, input, "1h",
      [&](const std::string& key, const state::Endpoint& endpoint, const control::PostgresRecord& record) {
        if (!is_postgres || record.severity_number < min_severity || (!severity.empty() && record.severity != severity))
          return;
        if (!record.message.contains(substring) || (!cursor.empty() && !comes_before(cursor, key))) return;
        page.emplace(key, std::pair(endpoint, record));
        if (page.size() <= limit) return;
        page.erase(std::prev(page.end()));
        is_truncated = true;
      });
  return log_page_view(page, is_truncated);
}

json list_log_fields(Call& call) {
  call.branch();
  return {{"fields", {"entity_id", "service_name", "severity_text", "source"}}};
}

json list_log_values(Call& call) {
  const std::string field = call.path["field"];
  if (const json known = list_log_fields(call)["fields"]; std::ranges::count(known, json(field)) == 0)
    reject_request(kInvalidRequest, "unknown log field", fmt::format("Use one of {}.", json_text(known)));
  const size_t limit = call.query["limit"].integer(1, 1000, 100);
  // Every field whose values can be listed depends only on a record's endpoint and severity, so it is enough to examine
  // one record for each such pair.
  std::set<std::pair<std::string, std::string_view>> kinds;
  std::set<std::string> values;
  visit_logs(call, call.query, "6h",
             [&](const std::string&, const state::Endpoint& endpoint, const control::PostgresRecord& record) {
               if (kinds.emplace(endpoint.name, record.severity).second)
                 values.insert(log_view(endpoint, record)[field].get<std::string>());
             });
  const bool is_truncated = values.size() > limit;
  if (is_truncated) values.erase(std::next(values.begin(), limit), values.end());
  return {{"values", values}, {"is_truncated", is_truncated}};
}

}  // namespace

// Reading log contents needs an owner key, because logs quote the cluster owner's statements and settings, including
// passwords.
Routes log_routes() {
  using enum Permission;
  return {
      {"POST", "B/logs/query", kAllProjects, query_logs},
      {"GET", "B/logs/fields", kRead, list_log_fields},
      {"GET", "B/logs/fields/:field/values", kAllProjects, list_log_values},
  };
}

}  // namespace helium::api
