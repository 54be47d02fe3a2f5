// Handlers for backup schedules, and the Scheduler. Each branch with a schedule has one document in control.db.
#include "control/api/handlers/schedules.h"

#include "common/base/log.h"
#include "common/base/text/fields.h"
#include "control/api/access/access.h"
#include "control/api/call.h"
#include "control/core/branch_rules.h"

namespace helium::api {
namespace {

constexpr const char* kScheduleKind = "schedule";  // The document id is the branch id.
constexpr size_t kScheduleItemsMax = 10;

// Loads the branch's schedule. If the last snapshot failed, it becomes due again.
control::Schedule load_schedule(Call& call) {
  control::Schedule schedule =
      or_throw(control::load_document<control::Schedule>(call.cluster, kScheduleKind, call.branch().branch.id));
  const Result<control::Operation> last = control::load_operation(call.cluster, schedule.operation_id);
  if (last && last->has_failed) schedule.served_at = schedule.served_before;
  return schedule;
}

// Returns true if the last snapshot is still in progress, or failed less than a minute ago.
bool must_wait(const Call& call, const control::Schedule& schedule) {
  const Result<control::Operation> last = control::load_operation(call.cluster, schedule.operation_id);
  return last && (last->is_open() || (last->has_failed && std::abs(state::unix_millis() - last->updated_at) < 60'000));
}

void stage_schedule(Call& call, const control::Schedule& schedule) {
  call.cluster.stage(
      {kScheduleKind, call.path["branch"], call.path["project"], schedule.items.empty() ? "" : json_text(schedule)});
}

json get_schedule(Call& call) { return {{"schedule", schedule_view(load_schedule(call))}}; }

void put_schedule(Call& call, control::Operation& operation, state::Instant now) {
  operation.shares = {operation.branch_id = call.branch().branch.id};
  call.path["project"] = to_string(operation.tenant);
  control::Schedule schedule = load_schedule(call);
  if (const Input previous = call.body["previous"]) {
    control::Schedule expected;
    for (const Input& item : previous.items(kScheduleItemsMax)) expected.items.push_back(read_schedule_item(item));
    if (schedule_view(expected) != schedule_view(schedule))
      reject_request(kObjectConflict, "another request has just changed the backup schedule", "Try again.");
  }
  // Start the new schedule from now, so that its past times trigger no snapshot. If a snapshot is already due under
  // the old schedule, leave served_at unchanged so that it is still taken.
  if (!control::due_item(schedule, now.at)) schedule.served_at = now.at;
  schedule.items.clear();
  for (const Input& item : call.body["schedule"].required().items(kScheduleItemsMax))
    schedule.items.push_back(read_schedule_item(item));
  if (!schedule.items.empty()) or_throw(control::check_is_permanent(call.branch()));
  stage_schedule(call, schedule);
}

// Takes a snapshot if one is due. The snapshot and the updated schedule are stored in one commit. Returns
// true if nothing can become due before the next full hour.
bool take_if_due(Call& call) {
  state::TenantConfig& project = call.project(true);
  const state::TimelineConfig* timeline = control::find_branch_by_id(project, call.path["branch"]);
  // The branch was purged, so remove its schedule.
  if (timeline == nullptr) or_throw(call.cluster.state().put({{kScheduleKind, call.path["branch"]}}));
  if (timeline == nullptr || project.project.deleted || timeline->branch.deleted) return true;
  if (must_wait(call, load_schedule(call))) return false;
  if (!control::due_item(load_schedule(call), state::unix_millis())) return true;
  or_throw(control::check_is_permanent(*timeline));
  const BranchSource source = choose_source(call, *timeline, {}, {});
  call.submit([&](control::Operation& operation, state::Instant now) {
    control::Schedule schedule = load_schedule(call);
    const std::optional<control::ScheduleItem> due = control::due_item(schedule, now.at);
    if (!due) reject_request(kObjectLocked, "another request has just changed the backup schedule");
    state::Branch& snapshot = plan_snapshot(call, operation, source).branch;
    snapshot.label = fmt::format("{} {}Z", due->frequency, rfc3339(now.at).substr(0, 16));
    snapshot.annotation = json_text({{"schedule", due->frequency}});
    if (due->retention_seconds != 0) snapshot.expires_at = now.at + 1000 * due->retention_seconds;
    schedule.served_before = std::exchange(schedule.served_at, now.at);
    schedule.operation_id = operation.id;
    stage_schedule(call, schedule);
  });
  return false;
}

}  // namespace

control::ScheduleItem read_schedule_item(const Input& input) {
  input.check_known_fields({"frequency", "hour", "day", "month", "retention_seconds"});
  const std::string frequency =
      input["frequency"].required().one_of({"hourly", "daily", "weekly", "monthly", "yearly"});
  return {frequency, static_cast<int>(input["hour"].integer(0, 23, 0)),
          static_cast<int>(input["day"].integer(1, frequency == "weekly" ? 7 : 31, 1)),
          static_cast<int>(input["month"].integer(1, 12, 1)), input["retention_seconds"].integer(3600, INT32_MAX, 0)};
}

json schedule_view(const control::Schedule& schedule) {
  json views = json::array();
  for (const control::ScheduleItem& item : schedule.items) {
    json& view = views.emplace_back(json{{"frequency", item.frequency}});
    if (item.frequency != "hourly") view["hour"] = item.hour;
    if (item.frequency != "hourly" && item.frequency != "daily") view["day"] = item.day;
    if (item.frequency == "yearly") view["month"] = item.month;
    if (item.retention_seconds != 0) view["retention_seconds"] = item.retention_seconds;
  }
  return views;
}

Status Scheduler::tick() {
  HELIUM_ASSIGN(const std::shared_ptr<state::Cluster> cluster, engine_.borrow_cluster());
  const int64_t hour = state::unix_millis() / 3'600'000;
  MutexLock lock(mutex_);
  if (hour != scanned_hour_ || scan_.is_due()) {
    HELIUM_ASSIGN(const std::vector<state::Document> schedules, cluster->state().list_all(kScheduleKind));
    pending_.clear();
    for (const state::Document& each : schedules) pending_[each.id] = each.owner;
    scan_.on_scanned(schedules.size());
    scanned_hour_ = hour;
  }
  std::map<std::string, std::vector<std::string>> branches_by_project;
  for (const auto& [branch, project] : pending_) branches_by_project[project].push_back(branch);
  lock.unlock();
  for (const auto& [project, branches] : branches_by_project) {
    engine_.start_task({"snapshots"}, project, [this, project, branches, hour](state::Cluster& own) {
      for (const std::string& branch : branches) serve_schedule(own, project, branch, hour);
    });
  }
  return {};
}

void Scheduler::serve_schedule(state::Cluster& cluster, const std::string& project, const std::string& branch,
                               int64_t hour) {
  std::optional<std::string> failure;
  try {
    or_throw(cluster.refresh());
    Call call{{engine_, cluster, command_line_key(), {{"project", project}, {"branch", branch}}}};
    const bool is_done = take_if_due(call);
    const MutexLock lock(mutex_);
    if (is_done && hour == scanned_hour_) pending_.erase(branch);
  } catch (const Error& error) {
    failure = error.full_text();
  } catch (const std::exception& exception) {
    failure = exception.what();
  }
  const MutexLock lock(mutex_);
  if (!failure)
    failing_branches_.erase(branch);
  else if (failing_branches_.insert(branch).second)
    log::warn("a scheduled snapshot failed and will be retried", {{"branch", branch}, {"error", *failure}});
}

Routes schedule_routes() {
  using enum Permission;
  return {
      {"GET", "B/backup_schedule", kRead, get_schedule},
      {"PUT", "B/backup_schedule", kChange, [](Call&) { return json::object(); }, submit_plan<put_schedule>},
  };
}

}  // namespace helium::api
