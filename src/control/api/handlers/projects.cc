// Handlers for projects and their operations.
#include "control/state/names.h"
#include "control/core/operations/effects.h"
#include "control/core/storage_errors.h"
#include "control/api/handlers/protection.h"
#include "control/api/views.h"
#include "common/io/pg_distribution.h"
#include "control/clients/pageserver_call.h"
#include "common/wire/route.h"

namespace helium::control_api {
namespace {

constexpr int64_t kLargest = int64_t{1} << 53;

std::string read_network(const Input& input) {
  const std::string text = input.required().text();
  if (!wire::parse_ip_range(text)) input.reject("must be an IP address, a subnet such as 10.0.0.0/8, or a range such as 10.0.0.1-10.0.0.9");
  return text;
}

// Rejects unsupported settings instead of ignoring them, because they would promise a protection that does not exist.
void read_project_settings(const Input& wanted, json& settings) {
  for (const char* name : {"block_public_connections", "block_vpc_connections", "hipaa", "audit_log_level"})
    wanted[name].unsupported();
  for (const char* name : {"written_data_bytes", "data_transfer_bytes"}) wanted["quota"][name].unsupported();
  wanted["preload_libraries"]["enabled_libraries"].unsupported();
  wanted["enable_logical_replication"].unsupported();
  for (const char* name : {"active_time_seconds", "compute_time_seconds", "logical_size_bytes"}) {
    if (const Input limit = wanted["quota"][name]) settings["quota"][name] = limit.integer(0, kLargest, 0);
  }
  if (const Input copies = wanted[kCopySetting]) settings[kCopySetting] = copies.flag();
  if (const Input access = wanted["point_in_time_access"])
    settings["point_in_time_access"] = access.one_of({"database_owners", "all_roles"});
  json& allowed = settings.emplace("allowed_ips", json{{"ips", json::array()}, {"protected_branches_only", false}}).first.value();
  if (const Input only = wanted["allowed_ips"]["protected_branches_only"]) allowed["protected_branches_only"] = only.flag();
  if (const Input ips = wanted["allowed_ips"]["ips"]) {
    allowed["ips"].clear();
    for (const Input& each : ips.items(200)) allowed["ips"].push_back(read_network(each));
  }
}

void change_project(const Call& call, TenantConfig& tenant, Operation& operation, const Input& wanted) {
  Project& project = tenant.project;
  if (wanted["name"]) must(made_public(check_label("project", project.name = wanted["name"].text())));
  json stored = stored_settings(project);
  read_project_settings(wanted["settings"], stored["settings"]);
  json& defaults = stored["default_endpoint_settings"];
  Endpoint sample{.name = "sample", .tenant = tenant.id, .service = {.suspend_timeout_seconds = 0}};
  for (const Input& each : {Input(&defaults, ""), wanted["default_endpoint_settings"]})
    read_endpoint_options(each, each["pg_settings"], sample);
  sample.put_on(default_branch(tenant));
  if (wanted["default_endpoint_settings"]["pg_settings"]) try_settings(call, sample);
  defaults = {{"pg_settings", sample.settings},
              {"autoscaling_limit_min_cu", sample.service.min_units},
              {"autoscaling_limit_max_cu", sample.service.max_units},
              {"suspend_timeout_seconds", sample.service.suspend_timeout_seconds}};
  if (const Input retention = wanted["history_retention_seconds"]) {
    const int64_t seconds = retention.integer(0, INT32_MAX, 0);
    stored["history_retention_seconds"] = seconds;
    operation.holds.insert("history");
    operation.steps.push_back({.kind = StepKind::kConfigure, .input = json_text({{"pitr_interval_seconds", seconds}})});
  }
  project.settings = json_text(stored);
  project.updated_at = operation.created_at;
}

// Returns the project with its history retention. That value comes from the pageserver, because commands change it
// there. If the pageserver is unreachable, the value last set through the API is used.
json whole_project_view(Call& call, bool even_deleted) {
  const TenantConfig& tenant = call.project(even_deleted);
  json view = project_view(call, tenant);
  const auto config =
      call_pageserver(call.cluster.config, "GET", tenant_path(tenant.id) + "/config", nullptr, std::chrono::seconds(2));
  if (config && !call.operation.is_open()) view["history_retention_seconds"] = number_field(*config, "pitr_interval_seconds");
  view.emplace("history_retention_seconds", 7 * 86400);
  return view;
}

json changed_project_answer(Call& call) { return with_operation(call, "project", whole_project_view(call, true)); }

json list_projects(Call& call) {
  const std::string search = call.query["search"].text(), cursor = call.query["cursor"].text();
  const size_t limit = call.query["limit"].integer(1, 400, 10);
  std::map<std::string, const TenantConfig*> found;  // Keyed by cursor, which stays valid if its project is deleted.
  for (const TenantConfig& tenant : call.cluster.config.tenants) {
    const Project& project = tenant.project;
    if (!call.may_see(tenant) || project.is_purging || bool(project.deleted) != call.query["recoverable"].flag()) continue;
    if (project.name.contains(search) || to_string(tenant.id).contains(search))
      found[fmt::format("{:015}-{}", project.created_at, to_string(tenant.id))] = &tenant;
  }
  json answer{{"projects", json::array()}, {"applications", json::object()}, {"integrations", json::object()}};
  for (auto at = found.upper_bound(cursor); at != found.end() && answer["projects"].size() < limit; ++at) {
    answer["projects"].push_back(project_view(call, *at->second));
    answer["projects"].back().erase("history_retention_seconds");
    answer["pagination"]["cursor"] = at->first;
  }
  return answer;
}

void order_first_catalog(Call& call, TenantConfig& tenant, const Input& wanted, Instant now) {
  const std::string database = read_database_name(wanted["database_name"], "neondb");
  const std::string role = read_role_name(wanted["role_name"], database + "_owner");
  Catalog catalog{.roles = {{role, {.created_at = now.at}}}, .databases = {{database, {role, now.at}}}, .creates = true};
  call.new_password = must(give_new_password(call.cluster, tenant, role, catalog.roles[role]));
  catalog.first_start_id = hex(random_id_bytes());
  stage_catalog(call.cluster, tenant.id, tenant.timelines.front(), catalog);
}

void create_project(Call& call) {
  const Input wanted = call.body["project"].required();
  ClusterConfig& config = call.cluster.config;
  const std::vector<int> installed = installed_pg_versions(config.pg_distrib_dir);
  const int usual = installed.empty() || std::ranges::count(installed, kDefaultPgVersion) ? kDefaultPgVersion : installed.back();
  const int version = static_cast<int>(wanted["pg_version"].integer(0, 99, usual));
  if (!std::ranges::count(installed, version))
    wanted["pg_version"].reject(fmt::format("must be {} on this server", fmt::join(installed, " or ")));
  const Result<uint64_t> pageserver = choose_pageserver(config);
  if (!pageserver) throw pageserver_outage(pageserver.error());
  if (const Status majority = check_safekeeper_majority(config); !majority) throw safekeeper_outage(majority.error());
  call.operation.tenant = random_id<TenantId>();
  // Wait longer, because initdb is slow and some clients never poll the operation.
  call.patience = std::chrono::seconds(8);
  call.submit([&](Operation& operation, Instant now) {
    if (std::ranges::count_if(config.tenants, [](const auto& each) { return !each.project.deleted; }) >=
        config.control.projects_max)
      refuse(kNotAllowed, fmt::format("the server has reached its limit of {} projects", config.control.projects_max),
             "Delete one first.");
    TenantConfig& tenant =
        config.tenants.emplace_back(TenantConfig{operation.tenant, {}, must(config.find_pageserver(*pageserver)).id});
    tenant.project = {.name = readable_id("project", operation.id), .stores_passwords = wanted["store_passwords"].flag(true)};
    TimelineConfig& root = tenant.timelines.emplace_back(
        TimelineConfig{.id = random_id<TimelineId>(), .pg_version = version, .creation = Creation()});
    operation.branch_id = root.branch_name = root.branch.id = readable_id("br", to_string(root.id));
    must(made_public(rename_branch(tenant, root, wanted["branch"]["name"].text("main"))));
    operation.action = "create_timeline";
    operation.holds = {to_string(tenant.id)};
    operation.steps = {{StepKind::kCreateTimeline, root.id}};
    change_project(call, tenant, operation, wanted);
    order_first_catalog(call, tenant, wanted["branch"], now);
    order_endpoint(call, operation, root, Input(nullptr, ""));
  });
}

json new_project_answer(Call& call) {
  json answer = new_branch_answer(call);
  answer["project"] = whole_project_view(call, false);
  for (const json& connection : answer.emplace("connection_uris", json::array()).first.value()) {
    for (json& role : answer["roles"]) {
      if (role["name"] == connection["connection_parameters"]["role"])
        role["password"] = connection["connection_parameters"]["password"];
    }
  }
  return answer;
}

void update_project(Call& call) {
  call.submit(
      [&](Operation& operation, Instant) { change_project(call, call.project(), operation, call.body["project"].required()); });
}

void delete_project(Call& call) {
  call.submit([&](Operation& operation, Instant now) {
    remember_endpoints(call.cluster, {operation.tenant, {}});
    must(order_project_deletion(call.project(), operation, now));
  });
}

void recover_project(Call& call) {
  call.submit([&](Operation& operation, Instant) {
    must(order_project_recovery(call.project(true), operation));
    must(recover_endpoints(call.cluster, {operation.tenant, {}}, operation));
  });
}

json recovered_project_answer(Call& call) {
  json answer = changed_project_answer(call);
  std::vector<const TimelineConfig*> listed;
  for (const TimelineConfig& each : call.project().timelines) {
    if (each.branch.is_listed()) listed.push_back(&each);
  }
  answer["branches"] = branch_views(call, listed);
  return answer;
}

json list_operations(Call& call) {
  json answer{{"operations", json::array()}};
  const int64_t limit = call.query["limit"].integer(1, 1000, 100), below = call.query["cursor"].integer(0, kLargest, kLargest);
  for (const Document& each : must(call.cluster.state().list(kOperationKind, to_string(call.project().id), limit, below))) {
    answer["operations"].push_back(operation_view(must(decode_operation(each.body))));
    answer["pagination"]["cursor"] = std::to_string(each.number);
  }
  return answer;
}

json get_operation(Call& call) {
  const TenantId tenant = call.project(true).id;
  const Result<Operation> found = load_operation(call.cluster, call.path["operation"]);
  const Operation operation = !found && found.error().code == ErrorCode::kNotFound ? Operation() : must(found);
  if (operation.tenant != tenant) refuse(kNoSuchObject, "operation not found");
  return {{"operation", operation_view(operation)}};
}

}  // namespace

Routes project_routes() {
  return {
      {"GET", "projects", list_projects},
      {"GET", "projects/shared", [](Call&) { return json{{"projects", json::array()}}; }},
      {"POST", "projects", new_project_answer, create_project, 201, Needs::kAllProjects},
      {"GET", "P", [](Call& call) { return json{{"project", whole_project_view(call, false)}}; }},
      {"PATCH", "P", changed_project_answer, update_project, 200, Needs::kAllProjects},
      {"DELETE", "P", changed_project_answer, delete_project, 200, Needs::kAllProjects},
      {"POST", "P/recover", recovered_project_answer, recover_project, 200, Needs::kAllProjects},
      {"GET", "P/operations", list_operations},
      {"GET", "P/operations/:operation", get_operation},
  };
}

}  // namespace helium::control_api
