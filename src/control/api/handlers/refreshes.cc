#include "control/api/handlers/refreshes.h"

#include "common/base/threads/slow_scan.h"
#include "common/base/log.h"
#include "control/api/access/access.h"
#include "control/api/access/authorize.h"
#include "control/api/handlers/copy_runs.h"
#include "control/api/handlers/schedules.h"
#include "control/core/branch_parents.h"
#include "control/core/branch_rules.h"
#include "control/core/catalog/password_encryption.h"
#include "control/core/operations/effects.h"
#include "control/features/backup/restore_record.h"
#include "control/features/copies/copy_rules.h"
#include "control/features/people/users.h"
#include "control/core/operations/operation_store.h"

namespace helium::api {
namespace {

// Many schedules become due at the same full hour, and each copy runs two PostgreSQL servers.
constexpr int kRunningCopiesMax = 2;

control::Refresh find_refresh(Call& call) {
  if (auto refresh = or_throw(control::load_refresh(call.cluster, call.branch().branch.id))) return *std::move(refresh);
  reject_request(kNotAllowed, fmt::format("branch '{}' does not refresh", call.branch().branch_name),
                 "Create a branch with --anonymized and --refresh.");
}

control::CopyRecord copy_of_branch(Call& call) {
  return or_throw(control::load_copy(call.cluster, call.project().id, call.branch().branch.id));
}

void read_refresh_settings(const Call& call, const Input& input, control::Refresh& refresh) {
  refresh.max_age_seconds = input["max_age_seconds"].integer(0, INT32_MAX, refresh.max_age_seconds);
  if (!input["schedule"]) return;
  refresh.schedule = {.served_at = state::unix_millis()};
  for (const Input& item : input["schedule"].items(10)) {
    item["retention_seconds"].reject_if_set();
    refresh.schedule.items.push_back(read_schedule_item(item));
  }
  refresh.key_id = call.key.id;
  refresh.user_id = call.caller.user ? call.caller.user->id : "";
  refresh.address = call.request.peer;
}

// Returns the call with the current rights of the caller who set the schedule.
Call call_of_schedule_author(Call call, const control::Refresh& refresh) try {
  call.request.peer = refresh.address;
  if (refresh.key_id == 0 && !refresh.user_id.empty()) {
    call.caller.user = load_caller(call.cluster, refresh.user_id);
    call.key = session_key(*call.caller.user);
  } else {
    call.key = authenticate_again(call.cluster, "", refresh.key_id, call.caller);
  }
  authorize(call, Permission::kChange);
  call_on_origin(call, copy_of_branch(call));
  return call;
} catch (const Error& error) {
  if (error.code != kUnauthenticated && error.code != kPermissionDenied && error.code != kObjectNotFound) throw;
  reject_request(kNotAllowed, "the user or the API key that set the schedule has lost access",
                 "Set it again with 'helium masking schedule'.");
}

// A copy counts only in its first 15 minutes, so that endless copies cannot stop the refreshes of other projects.
bool has_capacity_for_copy(const state::Cluster& cluster) {
  int running = 0;
  for (const state::Document& each : or_throw(cluster.state().list_all(control::kOpenOperationKind))) {
    const Result<control::Operation> operation = control::load_operation(cluster, each.id);
    running += operation && operation->find_step(control::StepKind::kCopy) &&
               state::unix_millis() - operation->created_at < 15 * 60'000;
  }
  return running < kRunningCopiesMax;
}

void start_scheduled_refresh(Call& call) try {
  const control::Refresh refresh = find_refresh(call);
  if (!refresh.is_due(state::unix_millis()) || !has_capacity_for_copy(call.cluster)) return;
  if (!control::check_not_busy(call.cluster, call.project().id, &call.branch())) return;
  Call scheduled = call_of_schedule_author(call, refresh);
  scheduled.request.route = "POST B/refresh";
  scheduled.check_permissions = [&] {
    if (!has_capacity_for_copy(call.cluster)) reject_request(kTooManyRequests, "too many copies are running");
  };
  submit_refresh(scheduled);
} catch (const Error& error) {
  if (error.code == kObjectLocked || error.code == kTooManyRequests) return;  // The refresh stays due.
  or_throw(call.cluster.update(TenantId(call.project().id), [&](state::ClusterConfig&) -> Status {
    HELIUM_TRY(control::check_not_busy(call.cluster, call.project().id, &call.branch()));
    control::CopyRecord record = copy_of_branch(call);
    control::Refresh refresh = find_refresh(call);
    record.outcome = "failed";
    record.error = control::public_text(error);
    record.updated_at = refresh.schedule.served_at = state::unix_millis();
    control::stage_copy(call.cluster, call.project().id, record);
    control::stage_refresh_failure(call.cluster, call.project().id, refresh, error);
    return {};
  }));
}

// Returns a branch or snapshot of an expired generation that can be deleted now, or null. Notes it in `refresh`.
state::TimelineConfig* take_expired_branch(state::TenantConfig& tenant, control::Refresh& refresh) {
  refresh.generations = control::review_generations(refresh, tenant, state::unix_millis());
  for (control::Generation& generation : refresh.generations) {
    if (!generation.is_expired) continue;
    for (const state::TimelineConfig* each : control::branches_on(tenant, generation)) {
      if (control::protected_origin(tenant, *each) || control::default_branch(tenant).id == each->id ||
          !control::listed_children(tenant, *each).empty() ||
          std::ranges::count(generation.deleted_branch_ids, each->branch.id) > 0)
        continue;
      generation.deleted_branch_ids.push_back(each->branch.id);
      return tenant.find_timeline(each->id);
    }
  }
  return nullptr;
}

// Deletes one branch of an expired generation, or else stores what has changed about the generations.
void expire_generations(Call& call) {
  control::Refresh reviewed = find_refresh(call);
  const std::vector<control::Generation> stored = reviewed.generations;
  if (take_expired_branch(call.project(), reviewed) != nullptr) {
    call.request.route = "DELETE B";
    call.audit_details["reason"] = "its generation is over the maximum age";
    call.submit([&](control::Operation& operation, state::Instant now) {
      control::Refresh refresh = find_refresh(call);
      state::TimelineConfig* const timeline = take_expired_branch(call.project(), refresh);
      if (timeline == nullptr) reject_request(kObjectLocked, "another request has just changed the branch");
      call.audit_details["branch"] = timeline->branch.id;
      or_throw(control::save_endpoints_for_recovery(call.cluster, {operation.tenant, timeline->id}));
      or_throw(control::plan_deletion(call.project(), operation, *timeline, now));
      control::stage_refresh(call.cluster, refresh);
    });
  } else if (reviewed.generations != stored) {
    or_throw(call.cluster.update(TenantId(call.project().id), [&](state::ClusterConfig&) {
      control::Refresh refresh = find_refresh(call);
      refresh.generations = control::review_generations(refresh, call.project(), state::unix_millis());
      control::stage_refresh(call.cluster, refresh);
      return Status();
    }));
  }
}

void maintain_refresh(control::Engine& engine, state::Cluster& cluster, const control::Refresh& refresh) try {
  // A restored state may have outdated rules and settings.
  if (backup::is_expiry_paused(cluster)) return;
  Call call{{engine, cluster, command_line_key(), {{"project", refresh.project_id}, {"branch", refresh.branch_id}}}};
  if (control::find_branch_by_id(call.project(), refresh.branch_id) == nullptr) {
    or_throw(cluster.update(TenantId(call.project().id), [&](state::ClusterConfig&) {
      return control::stage_copy_cleanup(cluster, call.project());
    }));
  }
  call.branch();  // It throws kObjectNotFound for a deleted branch.
  start_scheduled_refresh(call);
  expire_generations(call);
} catch (const Error& error) {
  if (error.code != kObjectNotFound && error.code != kObjectLocked)
    log::info("could not maintain a refreshing branch", {{"branch", refresh.branch_id}, {"why", error}});
} catch (const std::exception& exception) {
  log::warn("could not maintain a refreshing branch",
            {{"branch", refresh.branch_id}, {"why", std::string(exception.what())}});
}

}  // namespace

Call call_on_origin(const Call& call, const control::CopyRecord& record) {
  Call origin = call;
  origin.path = {{"project", record.source_project_id}, {"branch", record.source_branch_id}};
  if (!is_authorized(origin, Permission::kChange))
    reject_request(kPermissionDenied, "this branch refreshes from a project that you cannot read",
                   "Ask a member of that project.");
  const state::TimelineConfig* const timeline =
      control::find_branch_by_id(origin.project(true), record.source_branch_id);
  if (timeline == nullptr || timeline->branch.deleted || origin.project(true).project.deleted)
    reject_request(kNotAllowed,
                   fmt::format("branch '{}', from which this branch refreshes, is deleted", record.source_branch_name),
                   "Recover it, or create another anonymized branch.");
  authorize(origin, Permission::kReadRows, {.timeline = timeline});
  return origin;
}

void plan_refreshing_copy(Call& call, control::Operation& operation, const Input& input) {
  input.check_known_fields({"schedule", "max_age_seconds", "writable", "stable_pseudonyms"});
  control::Refresh refresh{.project_id = to_string(operation.tenant),
                           .branch_id = operation.branch_id,
                           .is_writable = input["writable"].flag()};
  read_refresh_settings(call, input, refresh);
  if (input["stable_pseudonyms"].flag()) {
    refresh.sealed_hash_key =
        or_throw(control::encrypt_password(call.cluster, operation.tenant, control::hash_key_name(refresh.branch_id),
                                           hex(random_id_bytes()) + hex(random_id_bytes())));
  }
  apply_read_only_default(refresh, operation);
  control::stage_refresh(call.cluster, refresh);
}

void apply_read_only_default(const control::Refresh& refresh, control::Operation& operation) {
  for (control::Step& step : operation.steps) {
    if (refresh.is_writable || step.kind != control::StepKind::kPutEndpoint) continue;
    state::Endpoint endpoint = or_throw(state::decode_endpoint(step.input));
    endpoint.settings.emplace("default_transaction_read_only", "on");
    step = control::put_endpoint_step(endpoint);
  }
}

void submit_refresh(Call& call) {
  if (call.body) call.body.check_known_fields({"allow_unmasking"});
  find_refresh(call);
  Call origin = call_on_origin(call, copy_of_branch(call));
  const control::Catalog catalog = choose_source(origin, origin.branch(), {}, {}).catalog;
  or_throw(control::store_current_catalog(call.cluster, {call.project().id, call.branch().id}));
  call.timeout = Timeout(0);
  call.submit([&](control::Operation& operation, state::Instant now) {
    const control::CopyRecord record = copy_of_branch(call);
    const int pg_version = call_on_origin(call, record).branch().pg_version;
    const TimelineId target = call.branch().id;
    const control::CopyStep step{.source_project_id = record.source_project_id,
                                 .source_branch_id = record.source_branch_id,
                                 .has_rows = true,
                                 .allows_unmasking = call.body["allow_unmasking"].flag()};
    or_throw(control::plan_refresh(call.project(), operation, target, pg_version, step, now));
    stage_catalog_of_copy(call, catalog,
                          or_throw(control::last_known_catalog(call.cluster, {operation.tenant, target})));
    stage_run(call, operation, record, or_throw(control::load_masking_rules(call.cluster, record.branch_id)));
    control::Refresh refresh = find_refresh(call);
    refresh.schedule.served_at = now.at;
    refresh.may_retry = false;
    control::stage_refresh(call.cluster, refresh);
    if (step.allows_unmasking) call.audit_details["allow_unmasking"] = "true";
  });
}

void update_refresh(Call& call, control::Operation& operation, state::Instant) {
  call.body.check_known_fields({"schedule", "max_age_seconds"});
  control::Refresh refresh = find_refresh(call);
  operation.shares = {operation.branch_id = refresh.branch_id};
  const auto old_max_age = refresh.max_age_seconds;
  read_refresh_settings(call, call.body, refresh);
  // Ending the schedule reveals nothing, and must be possible after the origin is gone.
  const bool ends_schedule = call.body["schedule"] && refresh.schedule.items.empty();
  if (!ends_schedule || refresh.max_age_seconds != old_max_age) call_on_origin(call, copy_of_branch(call));
  if (ends_schedule) refresh.failed_at = 0;
  control::stage_refresh(call.cluster, refresh);
}

json refresh_view(Call& call, const control::Refresh& refresh) {
  json view{{"schedule", schedule_view(refresh.schedule)},
            {"max_age_seconds", refresh.max_age_seconds},
            {"writable", refresh.is_writable},
            {"stable_pseudonyms", !refresh.sealed_hash_key.empty()},
            {"generations", json::array()}};
  for (const control::Generation& each : control::review_generations(refresh, call.project(), state::unix_millis())) {
    json& generation = view["generations"].emplace_back(json{{"number", each.number},
                                                             {"created_at", rfc3339(each.created_at)},
                                                             {"weaker_rules", each.has_weaker_rules},
                                                             {"current", false},
                                                             {"branch_names", json::array()}});
    for (const state::TimelineConfig* timeline : control::branches_on(call.project(), each)) {
      generation["branch_names"].push_back(timeline->branch_name);
      if (timeline->branch.id == refresh.branch_id) generation["current"] = true;
    }
    if (generation["current"] == false && each.replaced_at != 0 && refresh.max_age_seconds != 0)
      generation["expires_at"] = rfc3339(each.replaced_at + 1000 * refresh.max_age_seconds);
  }
  return view;
}

void add_refresh_reconciler(control::Engine& engine) {
  engine.add_reconciler(
      "refreshes", std::chrono::seconds(5),
      [&engine, scan = SlowScan(Timeout(0))](state::Cluster& cluster) mutable -> Status {
        if (!scan.is_due()) return {};
        HELIUM_ASSIGN(const std::vector<control::Refresh> refreshes, control::list_refreshes(cluster));
        scan.on_scanned(refreshes.size());
        for (const control::Refresh& refresh : refreshes) {
          if (refresh.generations.size() < 2 && !refresh.is_due(state::unix_millis())) continue;
          engine.start_task({"refreshes"}, refresh.branch_id,
                            [&engine, refresh](state::Cluster& own) { maintain_refresh(engine, own, refresh); });
        }
        return {};
      });
}

}  // namespace helium::api
