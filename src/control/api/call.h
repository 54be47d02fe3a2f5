// Call represents one authenticated API request. Route describes an entry in the table of supported requests.
//
// A route that changes state has two functions. `submit` submits an operation. `respond` builds the response from the
// current state, and is the only part that runs when a request is repeated with its Idempotency-Key. Responses are
// never stored, because they can contain passwords.
#pragma once

#include "common/state/config.h"
#include "common/state/endpoint.h"
#include "control/api/call_context.h"
#include "control/api/input.h"
#include "control/clients/branch_point.h"
#include "control/core/branch_rules.h"
#include "control/core/catalog/catalog.h"
#include "control/core/operations/operation.h"
#include "control/store/endpoint_records.h"

namespace helium::api {

struct Call : CallContext {
  // These functions return the object that the path or `id` names. They throw a not-found error if it is missing,
  // deleted, or outside the key's project. For a restricted key, they throw unless the branch is its own.
  state::TenantConfig& project(bool include_deleted = false);
  state::TimelineConfig& branch() { return branch(path.at("branch")); }
  state::TimelineConfig& branch(const std::string& id);
  state::TimelineConfig& any_branch(const std::string& id);  // Also finds deleted branches and snapshots.
  state::Endpoint endpoint(const std::string& id);
  std::vector<state::Endpoint> endpoints_of(const state::TimelineConfig& timeline) {
    return or_throw(control::endpoints_on(cluster, {project(true).id, timeline.id}));
  }
  std::optional<state::Endpoint> find_primary(const state::TimelineConfig& timeline);
  // Throws kNotAllowed if the branch has no primary, or kObjectLocked if it has none while an operation on it is open.
  state::Endpoint primary_of(const state::TimelineConfig& timeline);

  // Submits an operation. `plan` fills it in under the cluster lock, and may be called more than once.
  void submit(const std::function<void(control::Operation&, state::Instant now)>& plan);
};

// The Route::submit of a request that has nothing to do before its plan.
template <void (*plan)(Call&, control::Operation&, state::Instant)>
void submit_plan(Call& call) {
  call.submit(std::bind_front(plan, std::ref(call)));
}

// A plan throws this if it needs a slow check. Call::submit() then releases the cluster lock, runs the check on the
// state as the plan left it, and plans again.
struct SlowCheckNeeded {
  std::function<void()> run;
};

Routes account_routes();
Routes project_routes();
Routes branch_routes();
Routes endpoint_routes();
Routes catalog_routes();
Routes snapshot_routes();
Routes upgrade_routes();
Routes split_routes();
Routes schedule_routes();
Routes consumption_routes();
Routes jwks_routes();
Routes webhook_routes();
Routes source_routes();
Routes data_api_routes();
Routes log_routes();
Routes sign_in_routes();
Routes copy_routes();
Routes organization_routes();
Routes sql_access_routes();
Routes saved_query_routes();
Routes monitoring_routes();
Routes storage_routes();
Routes usage_routes();
Routes cluster_routes();

// Throws if both fields are present, or if the time is malformed.
clients::PointInTime read_point_in_time(const Input& lsn, const Input& time);
// Applies the fields name, protected, expires_at and ttl_seconds of `input` to a branch.
void read_branch_options(state::TenantConfig& tenant, state::TimelineConfig& timeline, const Input& input,
                         state::Instant now);
json read_annotation(const Input& input);
// Applies the field `replaces` of a new branch's options, after its creation from `source_id` has been planned.
void read_replaced_branch(Call& call, control::Operation& operation, const Input& input, const std::string& source_id,
                          state::Instant now);

// The branch point of a new timeline, and the roles and databases (the catalog) that it inherits. choose_source() picks
// the given LSN or time, or else the current end of the branch. It sends requests to storage, so call it before
// submit().
struct BranchSource {
  control::BranchSpec spec;
  control::Catalog stored;     // The ancestor's catalog as stored in control.db.
  control::Catalog catalog;    // `stored`, updated with PostgreSQL's current state.
  state::UnixMillis time = 0;  // The requested time, or 0.
};
BranchSource choose_source(Call& call, const state::TimelineConfig& ancestor, const Input& lsn, const Input& time);
// Stages the roles and databases of the timeline that was just added. In a restore,
// `replaced` is the branch's old timeline, whose passwords stay valid on the new one. Call it within submit().
state::TimelineConfig& initialize_new_timeline(Call& call, const BranchSource& source,
                                               std::optional<TimelineId> replaced = std::nullopt);
// Submits the operation of a request to create a branch with `init_source: "schema-only"`.
void submit_schema_only_branch(Call& call);
// Plans a snapshot of the branch that the path names. Call it within submit().
state::TimelineConfig& plan_snapshot(Call& call, control::Operation& operation, const BranchSource& source);
// Checks that storage can take a new project, and gives the call's operation its id. Returns its pageserver.
uint64_t prepare_new_project(Call& call);
// Adds that project without a branch. `input` is the request's `project`. Call it within submit().
state::TenantConfig& add_project(Call& call, control::Operation& operation, uint64_t pageserver, const Input& input);
// Applies the fields of `input`, which is the request's `project`, to `tenant`. Call it within submit().
void change_project(Call& call, state::TenantConfig& tenant, control::Operation& operation, const Input& input);
// Returns a primary without a branch that has the project's default options.
state::Endpoint default_endpoint(const Call& call, const state::TenantConfig& tenant, std::string name);
// Plans a new endpoint. Options missing from `input` use the project's defaults. Call it within submit().
void plan_endpoint(Call& call, control::Operation& operation, const state::TimelineConfig& timeline,
                   const Input& input);
// Returns true for the PostgreSQL settings that the API accepts and shows. They name no file, library or command, and
// hold no secret.
bool is_api_setting(std::string_view name);
// Throws if PostgreSQL would reject the endpoint's settings, or if they need too much shared memory. Call it within
// submit().
void check_settings(Call& call, state::Endpoint endpoint);
// Throws if the settings `after` need more shared memory than an endpoint may have, and more than `before` did.
void check_shared_memory(const std::map<std::string, std::string>& before,
                         const std::map<std::string, std::string>& after);
// Applies the options that are present in `input` and `pg_settings` to `endpoint`.
void read_endpoint_options(const Input& input, const Input& pg_settings, state::Endpoint& endpoint);
// These functions return the name, or the default if it is absent. They throw if it is malformed or reserved.
std::string read_role_name(const Input& name, const std::string& default_value = "");
std::string read_database_name(const Input& name, const std::string& default_value = "");
// Wakes the primary of the path's branch, and submits the changes that `plan` derives from PostgreSQL's current
// catalog.
void submit_catalog_changes(Call& call,
                            const std::function<std::vector<control::CatalogChange>(const control::Catalog&)>& plan);
// Returns the full description of the branch that the operation created, and starts its endpoints in the background.
json new_branch_response(Call& call);

}  // namespace helium::api
