// Call represents one authenticated API request. Route describes an entry in the table of supported requests.
//
// A route that changes state has two functions. `submit` submits an operation. `respond` builds the response from the
// current state, and is the only part that runs when a request is repeated with its Idempotency-Key. Responses are
// never stored, because they can contain passwords.
#pragma once

#include "control/core/api_keys.h"
#include "control/core/branch_rules.h"
#include "control/core/catalog/catalog.h"
#include "control/core/operations/engine.h"
#include "control/api/input.h"

namespace helium::control_api {

// The fields that are logged for a request. They contain no text that the caller chose freely, so they cannot hold a
// secret.
struct RequestFacts {
  std::string id{};  // the `request_id` of an error response
  std::string peer{};
  int64_t key_id = 0;  // 0 if no known key was sent
  std::string route{}, project{};
};

struct Call {
  Engine& engine;
  Cluster& cluster;  // Reloaded by submit() and before `respond`, which invalidates references into it.
  ApiKey key;
  std::map<std::string, std::string> path;  // Path parameters. ":branch" in a route is path["branch"].
  Input query, body;
  Operation operation;
  Timeout patience = std::chrono::seconds(2);  // How long to wait for the operation before reporting it as running.
  std::string new_password;                    // The password of the role that this request creates or resets.
  RequestFacts request{};
  // Rejects the request if the key lacks permission. submit() repeats it under the lock, because a branch may have
  // become protected.
  std::function<void()> check_rights{};

  // These functions return the object that the path or `id` names. They throw a not-found error if it is missing,
  // deleted, or outside the key's project.
  TenantConfig& project(bool even_deleted = false);
  TimelineConfig& branch() { return branch(path.at("branch")); }
  TimelineConfig& branch(const std::string& id);
  TimelineConfig& any_branch(const std::string& id);  // Also finds deleted branches and snapshots.
  Endpoint endpoint(const std::string& id);
  std::vector<Endpoint> endpoints_of(const TimelineConfig& timeline) {
    return endpoints_on(cluster, {project(true).id, timeline.id});
  }
  // Throws kNotAllowed if the branch has no primary, or kLocked if it has none while an operation on it is open.
  Endpoint primary_of(const TimelineConfig& timeline);
  bool may_see(const TenantConfig& tenant) const { return key.project.empty() || key.project == to_string(tenant.id); }

  // Submits an operation. `plan` fills it in under the cluster lock.
  void submit(const std::function<void(Operation&, Instant now)>& order);
};

// Extra permissions that a route requires. Every method except GET also requires a key that is not read-only. On a
// protected branch, changes and kPasswords routes require an owner key, except for kAnyWriter routes.
enum class Needs { kNothing, kPasswords, kAllProjects, kAnyWriter };

struct Route {
  std::string_view method;
  // Relative to /api/v2. "P" stands for "projects/:project" and "B" for "P/branches/:branch".
  std::string_view pattern;
  json (*answer)(Call&);
  void (*order)(Call&) = nullptr;
  int status = 200;
  Needs needs = Needs::kNothing;
};
using Routes = std::vector<Route>;

Routes account_routes();
Routes project_routes();
Routes branch_routes();
Routes endpoint_routes();
Routes catalog_routes();
Routes snapshot_routes();
Routes schedule_routes();
Routes consumption_routes();
Routes jwks_routes();
Routes log_routes();

// The branch point and catalog for a new timeline. choose_source() picks the given LSN or time, or else the current end
// of the branch. It sends requests to storage, so call it before submit().
struct Source {
  Offshoot offshoot;
  Catalog stored;   // The ancestor's catalog as stored in control.db.
  Catalog catalog;  // `stored`, updated with PostgreSQL's current state.
};
Source choose_source(Call& call, const TimelineConfig& ancestor, const Input& lsn, const Input& time);
// Checks the branch quota and stages the catalog of the timeline that was just added. The passwords of `replaced` stay
// valid on it. Call it within submit().
TimelineConfig& admit_timeline(Call& call, const Source& source, std::optional<TimelineId> replaced = std::nullopt);
// Plans a snapshot of the branch that the path names. Call it within submit().
TimelineConfig& order_snapshot(Call& call, Operation& operation, const Source& source);
// Plans a new endpoint. Options missing from `input` use the project's defaults. Call it within submit().
void order_endpoint(Call& call, Operation& operation, const TimelineConfig& timeline, const Input& wanted);
// Returns true for the PostgreSQL settings that the API accepts and shows. They name no file, library or command, and
// hold no secret.
bool is_api_setting(std::string_view name);
// Throws if PostgreSQL would reject the endpoint's settings, or if they need too much shared memory.
void try_settings(const Call& call, Endpoint endpoint);
// Applies the options that are present in `input` and `pg_settings` to `endpoint`.
void read_endpoint_options(const Input& wanted, const Input& pg_settings, Endpoint& endpoint);
// These functions return the name, or the default if it is absent. They throw if it is malformed or reserved.
std::string read_role_name(const Input& name, const std::string& otherwise = "");
std::string read_database_name(const Input& name, const std::string& otherwise = "");
// Returns the full description of the branch that the operation created, and starts its endpoints in the background.
json new_branch_answer(Call& call);

}  // namespace helium::control_api
