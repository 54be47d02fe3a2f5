// Handlers for the history of a row: /projects/{project}/row_histories.
#include "control/api/call.h"
#include "control/api/handlers/job_requests.h"
#include "control/features/jobs/row_history.h"
#include "control/store/history_timelines.h"

namespace helium::api {
namespace {

constexpr size_t kKeyColumnsMax = 32;  // PostgreSQL's INDEX_MAX_KEYS

bool may_read_before(Call& call, const state::TimelineConfig& timeline) {
  if (state::predecessor_of(call.project(), timeline) != nullptr) return true;  // It is the same branch.
  const state::TimelineConfig* ancestor = call.project().find_timeline(*timeline.ancestor_id);
  if (call.key.is_restricted() || ancestor == nullptr || ancestor->branch.is_purging) return false;
  try {
    authorize_state(call, Permission::kReadRows,
                    jobs::State{call.project().id, timeline.id, Lsn(timeline.start_lsn.bytes() - 1)});
    return true;
  } catch (const Error& error) {
    if (error.code != kPermissionDenied) throw;
    return false;
  }
}

// A history continues in the branch's ancestors, as far as the caller may read them.
Lsn oldest_readable_lsn(Call& call, const jobs::State& state) {
  const state::TimelineConfig* timeline = call.project().find_timeline(state.timeline);
  Lsn oldest = timeline->start_lsn;
  while (timeline->ancestor_id && may_read_before(call, *timeline)) {
    timeline = call.project().find_timeline(*timeline->ancestor_id);
    oldest = std::min(oldest, timeline->start_lsn);
  }
  return oldest;
}

jobs::JobRecord find_row_history(Call& call, const std::string& id, Timeout wait = Timeout(0)) {
  jobs::JobRecord record = find_visible_job(call, jobs::kRowHistoryKind, id, wait);
  check_may_read(call, record.request.at("state"),
                 or_throw(parse_lsn(record.request.at("oldest_lsn").get<std::string>())));
  return record;
}

json row_history_response(const jobs::JobRecord& record) {
  json view = job_view(record);
  view.update(record.request.at("state"));
  view.erase("timeline_id");
  view.update({{"table", record.request.at("table")},
               {"key", record.request.at("key")},
               {"columns", json::array()},
               {"versions", json::array()}});
  if (record.result.is_object()) view.update(record.result);
  return {{"row_history", std::move(view)}};
}

json create_row_history(Call& call) {
  call.body.check_known_fields(
      {"branch_id", "timestamp", "lsn", "database_name", "role_name", "table", "key", "limit"});
  const Timeout wait = read_wait(call);
  jobs::RowHistoryRequest request{.newest = {},
                                  .login = read_login(call),
                                  .table = call.body["table"].required().text(),
                                  .key = call.body["key"].required().string_map(),
                                  .versions_max = static_cast<size_t>(call.body["limit"].integer(1, 100, 10)),
                                  .key_id = call.key.id};
  if (request.key.empty() || request.key.size() > kKeyColumnsMax)
    call.body["key"].reject(fmt::format("must have 1 to {} columns", kKeyColumnsMax));
  request.newest = read_state(call, call.body);
  request.oldest_lsn = oldest_readable_lsn(call, request.newest.state);
  const jobs::JobRecord started = or_throw(jobs::start_row_history(call.engine, call.cluster, request));
  // The key is the tenant's data, so the audit log does not get it.
  call.audit_details.insert(
      {{"row_history", started.id}, {"branch", request.newest.branch_id}, {"table", request.table.substr(0, 131)}});
  return row_history_response(find_row_history(call, started.id, wait));
}

json get_row_history(Call& call) {
  return row_history_response(find_row_history(call, call.path["row_history"], read_wait(call)));
}

json delete_row_history(Call& call) {
  cancel_or_delete(find_row_history(call, call.path["row_history"]));
  return nullptr;
}

}  // namespace

Routes row_history_routes() {
  using enum Permission;
  return {
      {"POST", "P/row_histories", kAnyWriter, create_row_history, nullptr, 201},
      {"GET", "P/row_histories/:row_history", kAnyWriter, get_row_history},
      {"DELETE", "P/row_histories/:row_history", kAnyWriter, delete_row_history, nullptr, 204},
  };
}

}  // namespace helium::api
