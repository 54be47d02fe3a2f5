// One request to the API, of a known key, and the table of what may be asked.
//
// A change has two parts. `order` submits an operation. `answer` tells of it from the state as it is then, and is all that runs
// when a request is repeated with its Idempotency-Key: no answer is stored, so no password is.
#pragma once

#include "control/api_keys.h"
#include "control/branch_rules.h"
#include "control/catalog.h"
#include "control/engine.h"
#include "control_api/input.h"

namespace helium::control_api {

// What the log says about a request. It has no text that the caller chose freely, so it cannot hold a secret.
struct RequestFacts {
  std::string id{};  // the `request_id` of an error response
  std::string peer{};
  int64_t key_id = 0;  // 0 if no known key was sent
  std::string route{}, project{};
};

struct Call {
  Engine& engine;
  Cluster& cluster;  // loaded anew by submit() and before `answer`: no reference into it lasts beyond these
  ApiKey key;
  std::map<std::string, std::string> path;  // ":branch" in a route is path["branch"]
  Input query, body;
  Operation operation;
  Timeout patience = std::chrono::seconds(2);  // then it is answered as running
  std::string new_password;                    // of the role that this request makes or resets
  RequestFacts request{};
  // Refuses what the key may not do. submit() repeats it under the lock, because a branch may have become protected.
  std::function<void()> check_rights{};

  // What the path names; kNotFound also for what is deleted, or not the key's.
  TenantConfig& project(bool even_deleted = false);
  TimelineConfig& branch() { return branch(path.at("branch")); }
  TimelineConfig& branch(const std::string& id);
  TimelineConfig& any_branch(const std::string& id);  // deleted ones and snapshots too
  Endpoint endpoint(const std::string& id);
  std::vector<Endpoint> endpoints_of(const TimelineConfig& timeline) {
    return endpoints_on(cluster, {project(true).id, timeline.id});
  }
  Endpoint primary_of(const TimelineConfig& timeline);  // kNotAllowed
  bool may_see(const TenantConfig& tenant) const { return key.project.empty() || key.project == to_string(tenant.id); }

  // `order` runs under the cluster's lock.
  void submit(const std::function<void(Operation&, Instant now)>& order);
};

// Beyond a key that may change things, which all but GET needs. On a protected branch, changes and kPasswords also need
// an owner key, except for kAnyWriter.
enum class Needs { kNothing, kPasswords, kAllProjects, kAnyWriter };

struct Route {
  std::string_view method;
  std::string_view pattern;  // below /api/v2; "P" stands for "projects/:project", "B" for "P/branches/:branch"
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

// Where a new timeline leaves a branch: at an LSN, a time, or else now. Asks storage, so it comes before submit().
struct Source {
  Offshoot offshoot;
  Catalog stored;   // the ancestor's, as control.db had it
  Catalog catalog;  // the same with what PostgreSQL has now
};
Source choose_source(Call& call, const TimelineConfig& ancestor, const Input& lsn, const Input& time);
// Within submit(), for the timeline that an order has just added: the quota, and its roles. The passwords of
// `replaced` go on working in it.
TimelineConfig& admit_timeline(Call& call, const Source& source, std::optional<TimelineId> replaced = std::nullopt);
// Within submit(): of the branch that the path names.
TimelineConfig& order_snapshot(Call& call, Operation& operation, const Source& source);
// Within submit(). What `wanted` leaves out is as the project has it.
void order_endpoint(Call& call, Operation& operation, const TimelineConfig& timeline, const Input& wanted);
// A setting of PostgreSQL that names no file, library or command, and holds no secret. The API neither takes nor shows others.
bool is_api_setting(std::string_view name);
// Refuses what PostgreSQL would.
void try_settings(const Call& call, Endpoint endpoint);
// Changes what `wanted` names.
void read_endpoint_options(const Input& wanted, const Input& pg_settings, Endpoint& endpoint);
std::string read_role_name(const Input& name, const std::string& otherwise = "");
std::string read_database_name(const Input& name, const std::string& otherwise = "");
// All about the branch that the operation has made; its endpoints begin to start.
json new_branch_answer(Call& call);

}  // namespace helium::control_api
