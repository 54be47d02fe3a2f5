#include "control/api/handlers/job_requests.h"

#include "control/api/access/authorize.h"
#include "control/core/branch_rules.h"

namespace helium::api {

jobs::NamedState read_state(Call& call, const Input& input) {
  const Input lsn = input["lsn"], time = input["timestamp"];
  const clients::PointInTime moment = read_point_in_time(lsn, time);
  if (lsn && !parse_lsn(lsn.text())) lsn.reject("must be an LSN such as 0/16F9A00");
  const state::TimelineConfig& branch = call.any_branch(input["branch_id"].required().text());
  authorize(call, Permission::kReadRows, {.timeline = &branch});
  const jobs::State state = or_throw(jobs::resolve_state(call.cluster, call.project().id, branch.branch.id, moment));
  return {state, branch.branch.id, time.text()};
}

void authorize_state(Call& call, Permission permission, const jobs::State& state) {
  if (const state::TimelineConfig* timeline = call.project().find_timeline(state.timeline))
    authorize(call, permission, {.timeline = timeline, .lsn = state.lsn});
}

void check_may_read(Call& call, const json& described, std::optional<Lsn> oldest_lsn) {
  const Lsn lsn = oldest_lsn.value_or(or_throw(parse_lsn(described.at("lsn").get<std::string>())));
  const TimelineId timeline = or_throw(parse_timeline_id(described.at("timeline_id").get<std::string>()));
  // A merge base has only rows that the other state's branch has had too.
  const Permission permission =
      described.value("is_merge_base", false) ? Permission::kCopyBranch : Permission::kReadRows;
  authorize_state(call, permission, jobs::State{call.project().id, timeline, lsn});
  // A restore may have moved the branch to another timeline since.
  const std::string branch_id = described.at("branch_id").get<std::string>();
  if (const state::TimelineConfig* branch = control::find_branch_by_id(call.project(), branch_id))
    authorize(call, permission, {.timeline = branch});
}

jobs::Login read_login(Call& call) {
  jobs::Login login;
  for (const auto& [name, value] : {std::pair("database", &login.database), {"role", &login.role}}) {
    const Input field = call.body[std::string(name) + "_name"];
    *value = field.text();
    if (value->size() > 63) field.reject("must not be longer than 63 bytes");
    if (!value->empty()) call.audit_details[name] = *value;
  }
  return login;
}

Timeout read_wait(const Call& call) {
  return Timeout(static_cast<int64_t>(1000 * call.query["wait"].number(0, 10, 0)));
}

jobs::JobRecord find_visible_job(Call& call, const std::string& kind, const std::string& id, Timeout wait) {
  Result<jobs::JobRecord> record = jobs::find_job(call.project().id, id, wait);
  if (record ? record->kind != kind || !is_authorized(call, Permission::kSeeResult, {.creator_key_id = record->key_id})
             : record.error().code == kObjectNotFound)
    reject_request(kObjectNotFound, kind + " not found",
                   call.cluster.config.control_addresses().size() > 1
                       ? "A result is deleted after a day, and is lost when the control plane fails over. Request it "
                         "again."
                       : "A result is deleted after a day.");
  return or_throw(std::move(record));
}

void cancel_or_delete(const jobs::JobRecord& record) {
  if (record.status == jobs::JobStatus::kRunning)
    jobs::cancel_job(record.tenant, record.id);
  else
    jobs::delete_job(record.tenant, record.id);
}

json job_view(const jobs::JobRecord& record) {
  json view{{"id", record.id},
            {"status", enum_name(record.status)},
            {"created_at", rfc3339(record.created_at)},
            {"expires_at", rfc3339(record.expires_at)}};
  if (record.ended_at != 0) view["ended_at"] = rfc3339(record.ended_at);
  if (record.status == jobs::JobStatus::kFailed) view["error"] = {{"message", record.error}};
  if (const jobs::Progress& progress = record.progress; record.status == jobs::JobStatus::kRunning) {
    view["progress"] = {
        {"phase", progress.phase}, {"message", progress.message}, {"done", progress.done}, {"total", progress.total}};
  }
  return view;
}

}  // namespace helium::api
