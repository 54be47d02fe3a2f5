// Handlers for projects and their operations.
#include "common/io/pg_distribution.h"
#include "common/state/endpoint.h"
#include "common/state/postgres_builds.h"
#include "control/api/access/access.h"
#include "control/api/access/authorize.h"
#include "control/api/call.h"
#include "control/api/handlers/locales.h"
#include "control/api/views.h"
#include "control/clients/placement/choice.h"
#include "control/clients/storage_api.h"
#include "control/core/branch_rules.h"
#include "control/core/operations/effects.h"
#include "control/core/storage_errors.h"

namespace helium::api {
namespace {

// Returns the project's JSON, including its history retention period. The period is read from the pageserver, because
// CLI commands change it there directly. If the pageserver is unreachable, the value last set through the API is used.
json full_project_view(Call& call, bool include_deleted) {
  const state::TenantConfig& tenant = call.project(include_deleted);
  json view = project_view(call, tenant);
  const auto config = clients::call_pageserver(call.cluster.config, "GET", clients::tenant_path(tenant.id) + "/config",
                                               nullptr, std::chrono::seconds(2));
  if (config && !call.operation.is_open())
    view["history_retention_seconds"] = clients::number_field(*config, "pitr_interval_seconds");
  view.emplace("history_retention_seconds", 7 * 86400);
  return view;
}

json changed_project_response(Call& call) { return with_operation(call, "project", full_project_view(call, true)); }

json list_projects(Call& call) {
  const std::string search = call.query["search"].text(), cursor = call.query["cursor"].text();
  const size_t limit = call.query["limit"].integer(1, 400, 10);
  // The matching projects, keyed by pagination cursor. A cursor consists of the creation time and the id, so it remains
  // usable after its project is deleted.
  std::map<std::string, const state::TenantConfig*> found;
  for (const state::TenantConfig& tenant : call.cluster.config.tenants) {
    const state::Project& project = tenant.project;
    if (!role_in_project(call, tenant) || project.is_purging ||
        bool(project.deleted) != call.query["recoverable"].flag())
      continue;
    if (call.query["org_id"] && call.query["org_id"].text() != people::organization_of(project)) continue;
    if (project.name.contains(search) || to_string(tenant.id).contains(search))
      found[fmt::format("{:015}-{}", project.created_at, to_string(tenant.id))] = &tenant;
  }
  json response{{"projects", json::array()}, {"applications", json::object()}, {"integrations", json::object()}};
  for (auto it = found.upper_bound(cursor); it != found.end() && response["projects"].size() < limit; ++it) {
    response["projects"].push_back(project_view(call, *it->second));
    response["projects"].back().erase("history_retention_seconds");
    response["pagination"]["cursor"] = it->first;
  }
  return response;
}

void stage_initial_catalog(Call& call, state::TenantConfig& tenant, const Input& input,
                           const control::DatabaseLocale& locale, state::Instant now) {
  const std::string database = read_database_name(input["database_name"], "neondb");
  const std::string role = read_role_name(input["role_name"], database + "_owner");
  control::Catalog catalog{.roles = {{role, {.created_at = now.at}}},
                           .databases = {{database, {.owner = role, .created_at = now.at, .locale = locale}}},
                           .creates = true};
  call.new_password = or_throw(control::assign_new_password(call.cluster, tenant, role, catalog.roles[role]));
  catalog.first_start_id = hex(random_id_bytes());
  control::stage_catalog(call.cluster, tenant.id, tenant.timelines[0], catalog);
}

void create_project(Call& call) {
  const Input input = call.body["project"].required();
  choose_organization(call, input["org_id"]);  // Checks the caller's role before any request to storage.
  state::ClusterConfig& config = call.cluster.config;
  const std::vector<int> installed = installed_pg_versions(config.pg_distrib_dir);
  const int version = static_cast<int>(input["pg_version"].integer(0, 99, installed.empty() ? 0 : installed.back()));
  if (!state::select_postgres(call.cluster, version)) {
    input["pg_version"].reject(installed.empty() || std::ranges::count(installed, version)
                                   ? "is not available on this server"
                                   : fmt::format("must be {} on this server", fmt::join(installed, " or ")),
                               "The server's operator can install other versions with 'helium postgres install'.");
  }
  control::DatabaseLocale locale = read_locale(call, input, version);
  if (locale.name.empty()) locale = {"libc", "C.UTF-8"};  // The template has this one.

  const uint64_t pageserver = prepare_new_project(call);
  // Wait longer, because initdb is slow and some clients never poll the operation.
  call.timeout = std::chrono::seconds(8);
  call.submit([&](control::Operation& operation, state::Instant now) {
    state::TenantConfig& tenant = add_project(call, operation, pageserver, input);
    state::TimelineConfig& root = tenant.timelines.emplace_back(state::TimelineConfig{
        .id = random_id<TimelineId>(), .pg_version = version, .creation = state::PendingCreation()});
    operation.branch_id = root.branch_name = root.branch.id = state::readable_id("br", to_string(root.id));
    or_reject(control::rename_branch(tenant, root, input["branch"]["name"].text("main")));
    operation.action = "create_timeline";
    operation.steps = {{control::StepKind::kCreateTimeline, root.id}};
    change_project(call, tenant, operation, input);
    stage_initial_catalog(call, tenant, input["branch"], locale, now);
    plan_endpoint(call, operation, root, {});
  });
}

json new_project_response(Call& call) {
  // A repeated request skips create_project(), and its caller may have become a viewer who must not see the password.
  authorize(call, Permission::kNewProject);
  json response = new_branch_response(call);
  response["project"] = full_project_view(call, false);
  for (const json& connection : response.emplace("connection_uris", json::array()).first.value()) {
    for (json& role : response["roles"]) {
      if (role["name"] == connection["connection_parameters"]["role"])
        role["password"] = connection["connection_parameters"]["password"];
    }
  }
  return response;
}

void update_project(Call& call, control::Operation& operation, state::Instant) {
  change_project(call, call.project(), operation, call.body["project"].required());
}

void delete_project(Call& call, control::Operation& operation, state::Instant now) {
  or_throw(control::save_endpoints_for_recovery(call.cluster, {operation.tenant, {}}));
  or_throw(control::plan_project_deletion(call.project(), operation, now));
}

void recover_project(Call& call, control::Operation& operation, state::Instant) {
  or_throw(control::plan_project_recovery(call.project(true), operation));
  or_throw(control::recover_endpoints(call.cluster, {operation.tenant, {}}, operation));
}

json recovered_project_response(Call& call) {
  json response = changed_project_response(call);
  std::vector<const state::TimelineConfig*> listed;
  for (const state::TimelineConfig& each : call.project().timelines) {
    if (each.branch.is_listed()) listed.push_back(&each);
  }
  response["branches"] = branch_views(call, listed);
  return response;
}

// The messages of a copy, an upgrade or a change of roles can name tables and columns, which a viewer must not see.
json visible_operation_view(const Call& call, const control::Operation& operation) {
  const auto reads_schema = [](const control::Step& step) {
    using enum control::StepKind;
    return step.kind == kCopy || step.kind == kCopySource || step.kind == kUpgrade || step.kind == kChangeCatalog;
  };
  json view = operation_view(operation);
  if (std::ranges::none_of(operation.steps, reads_schema) || is_authorized(call, Permission::kAnyWriter)) return view;
  view.erase("progress");
  view.erase("warnings");
  if (view.contains("error")) view["error"] = kHiddenError;
  return view;
}

json list_operations(Call& call) {
  json response{{"operations", json::array()}};
  const int64_t limit = call.query["limit"].integer(1, 1000, 100),
                cursor = call.query["cursor"].integer(0, kJsonIntegerMax, kJsonIntegerMax);
  for (const state::Document& each :
       or_throw(call.cluster.state().list(control::kOperationKind, to_string(call.project().id), limit, cursor))) {
    const control::Operation operation = or_throw(control::decode_operation(each.body));
    if (is_authorized(call, Permission::kUseBranch, {.branch_id = operation.branch_id}))
      response["operations"].push_back(visible_operation_view(call, operation));
    response["pagination"]["cursor"] = std::to_string(each.number);
  }
  return response;
}

json get_operation(Call& call) {
  const TenantId tenant = call.project(true).id;
  const Result<control::Operation> found = control::load_operation(call.cluster, call.path["operation"]);
  const control::Operation operation =
      !found && found.error().code == ErrorCode::kNotFound ? control::Operation() : or_throw(found);
  if (operation.tenant != tenant || !is_authorized(call, Permission::kUseBranch, {.branch_id = operation.branch_id}))
    reject_request(kObjectNotFound, "operation not found");
  return {{"operation", visible_operation_view(call, operation)}};
}

}  // namespace

uint64_t prepare_new_project(Call& call) {
  const Result<uint64_t> pageserver = clients::choose_pageserver_for_new_tenant(call.cluster);
  if (!pageserver) throw control::pageserver_outage(pageserver.error());
  if (const Status majority = clients::check_safekeeper_majority(call.cluster.config); !majority)
    throw control::safekeeper_outage(majority.error());
  call.operation.tenant = random_id<TenantId>();
  return *pageserver;
}

state::TenantConfig& add_project(Call& call, control::Operation& operation, uint64_t pageserver, const Input& input) {
  state::ClusterConfig& config = call.cluster.config;
  state::TenantConfig& tenant = config.tenants.emplace_back(
      state::TenantConfig{operation.tenant, {}, {{or_throw(config.find_pageserver(pageserver)).id}}});
  tenant.project = {.name = state::readable_id("project", operation.id),
                    .stores_passwords = input["store_passwords"].flag(true)};
  tenant.project.settings.org_id = choose_organization(call, input["org_id"]);
  operation.holds = {to_string(tenant.id)};
  return tenant;
}

Routes project_routes() {
  using enum Permission;
  return {
      {"GET", "projects", kRead, list_projects},
      {"GET", "projects/shared", kRead, [](Call&) { return json{{"projects", json::array()}}; }},
      {"POST", "projects", kNewProject, new_project_response, create_project, 201},
      {"GET", "P", kRead, [](Call& call) { return json{{"project", full_project_view(call, false)}}; }},
      {"PATCH", "P", kAllProjects, changed_project_response, submit_plan<update_project>},
      {"DELETE", "P", kAllProjects, changed_project_response, submit_plan<delete_project>},
      {"POST", "P/recover", kAllProjects, recovered_project_response, submit_plan<recover_project>},
      {"GET", "P/operations", kRead, list_operations},
      {"GET", "P/operations/:operation", kRead, get_operation},
  };
}

}  // namespace helium::api
