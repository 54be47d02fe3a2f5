// Implements `helium status`, a one-page overview of the cluster.
#include "cli/offline/commands/backup.h"
#include "cli/offline/commands/commands.h"
#include "common/base/output.h"
#include "common/base/quantity.h"
#include "common/base/text/json.h"
#include "common/http/client.h"
#include "common/http/socket_address.h"
#include "common/state/endpoint.h"
#include "common/state/table.h"
#include "control/admin/nodes.h"
#include "control/clients/health_check.h"
#include "control/clients/history_check.h"
#include "control/clients/recovery_point.h"
#include "control/clients/storage_api.h"
#include "control/clients/timelines.h"
#include "control/controller/node_overview.h"
#include "control/core/computes/node_calls.h"
#include "control/core/operations/operation_store.h"
#include "control/core/shares/work_queue.h"
#include "control/store/endpoint_records.h"
#include "node/daemons/daemons.h"
#include "node/daemons/front.h"
#include <algorithm>
#include "cli/offline/nodes/node_commands.h"
#include "control/core/computes/assignments.h"
#include "control/findings/collect.h"
#include "control/findings/storage_findings.h"
#include "control/clients/shard_overview.h"

namespace helium::cli {
namespace {

json daemon_overview(const node::Daemon& daemon) {
  const std::optional<pid_t> pid = node::find_daemon(daemon);
  const bool is_responding =
      pid && http::expect_ok(http::request(daemon.status, "GET", "/v1/status", "", std::chrono::seconds(2)));
  return {{"name", daemon.name},
          {"address", daemon.address()},
          {"http_address", http::is_socket_address(daemon.status) ? json() : json(to_string(daemon.status))},
          {"pid", pid ? json(*pid) : json()},
          {"status", is_responding ? "running"
                     : pid         ? "not answering"
                                   : "stopped"}};
}

// Returns the status of one endpoint. For a primary, the lag is the WAL that the pageserver has not received. For a
// standby, it is the WAL that the standby has not replayed.
json endpoint_overview(const state::Cluster& cluster, const state::Endpoint& endpoint) {
  const state::ComputeState state = control::compute_state(cluster, endpoint);
  const json agent_status = try_parse_json(
      state == state::ComputeState::kRunning ? control::fetch_agent_status(cluster, endpoint).value_or("") : "");
  const json::json_pointer lag(endpoint.is_primary() ? "/backpressure/received/lag_bytes" : "/standby/lag_bytes");
  return {{"name", endpoint.name},
          {"project", clients::project_label(cluster.config, endpoint.tenant)},
          {"id", endpoint.id()},
          {"tenant_id", to_string(endpoint.tenant)},
          {"branch_name", endpoint.branch_name},
          {"mode", mode_name(endpoint.mode)},
          {"address", state::postgres_address(cluster, endpoint)},
          {"lag_bytes", agent_status.contains(lag) ? agent_status[lag] : json()},
          {"status", control::describe_state(cluster, endpoint, state)}};
}

// Returns the distinct kinds of the storage problems and warnings in `findings` that belong to `tenant`, separated by
// commas.
std::string summarize_findings(const json& findings, const TenantId& tenant) {
  std::set<std::string> kinds;
  for (const json& finding : findings) {
    if (finding["project_id"] == to_string(tenant)) kinds.insert(finding["id"].get<std::string>());
  }
  return fmt::format("{}", fmt::join(kinds, ", "));
}

json recovery_point_overview(const state::Cluster& cluster, const clients::RecoveryPoint& point) {
  const auto seconds = [](clients::UploadLag lag) {
    return lag ? json(std::chrono::duration<double>(*lag).count()) : json();
  };

  json timelines = json::array();
  for (const auto& [id, timeline] : point.timelines) {
    const state::TimelineConfig* config = cluster.config.find_timeline(id);
    timelines.push_back({{"tenant_id", to_string(id.tenant)},
                         {"timeline_id", to_string(id.timeline)},
                         {"branch_name", config != nullptr ? json(config->branch_name) : json()},
                         {"commit_lsn", to_string(timeline.commit_lsn)},
                         {"uploaded_lsn", to_string(timeline.uploaded_lsn)},
                         {"lag_seconds", seconds(timeline.lag)}});
  }
  std::string summary = point.lag ? "the object store has all commits up to " + clients::describe_lag(point.lag)
                                  : "the recovery point is unknown";
  if (point.is_late) summary = "LATE: " + summary;
  if (!point.problem.empty()) summary += ": " + point.problem;
  return {{"lag_seconds", seconds(point.lag)},
          {"is_late", point.is_late},
          {"problem", point.problem},
          {"summary", summary},
          {"timelines", timelines}};
}

// Returns null if the leader does not respond.
json fetch_reconcilers(const state::ClusterConfig& config) {
  const HostPort address{config.host, config.control.listen.http_port};
  return parse_json(
      http::expect_ok(http::request(address, "GET", "/v1/reconcilers", "", std::chrono::seconds(2))).value_or("null"));
}

void print_reconciler_problems(const json& reconcilers) {
  constexpr int64_t kLongRunSeconds = 60;
  if (reconcilers.is_null())
    return print_line("\nThe control plane does not respond, so the state of its background work is unknown.");
  std::vector<std::vector<std::string>> rows;
  for (const auto& each : reconcilers.get<std::vector<control::ReconcilerStatus>>()) {
    const std::string problem =
        each.running_seconds >= kLongRunSeconds ? fmt::format("running for {} s", *each.running_seconds) : each.error;
    if (!problem.empty())
      rows.push_back(
          {each.name, each.seconds_since_run ? fmt::format("{} s ago", *each.seconds_since_run) : "-", problem});
  }
  if (!rows.empty()) print_to(stdout, "\n{}", state::format_table({"RECONCILER", "LAST RUN", "PROBLEM"}, rows));
}

// Returns null without a move. It needs no control plane, whose absence may be the reason for a long pause.
json store_move_overview(const std::optional<StoreMove>& move) {
  if (!move) return nullptr;
  const bool is_paused = move->phase != StoreMovePhase::kCopying;
  return {{"target", move->target.text},
          {"phase", enum_name(move->phase)},
          {"summary", fmt::format("{} to {}. Run 'helium store move' to see its progress or why it waits.",
                                  is_paused ? "UPLOADS ARE PAUSED until the control plane ends the move" : "moving",
                                  move->target.text)}};
}

void print_store_move(const json& move) {
  if (!move.is_null()) print_line("store    {}", move.value("summary", ""));
}

// Returns what every node reports about itself.
json machine_overview(const state::Cluster& cluster) {
  std::error_code ignored;
  const std::filesystem::space_info disk = std::filesystem::space(cluster.dir(), ignored);
  json page{{"folder", cluster.dir().string()},
            {"disk", {{"free_bytes", disk.available}, {"total_bytes", disk.capacity}}}};
  page["store_move"] = store_move_overview(cluster.config.store_move);
  for (const node::Daemon& daemon : node::all_daemons(cluster)) page["daemons"].push_back(daemon_overview(daemon));
  return page;
}

std::string describe_disk(const json& disk) {
  return fmt::format("{} free of {}", format_size(disk["free_bytes"]), format_size(disk["total_bytes"]));
}

void add_shard_rows(const state::ClusterConfig& config, const state::TenantConfig& tenant,
                    const clients::StorageHealth& storage, json& rows) {
  for (const clients::ShardOverview& each : clients::fetch_shard_overview(config, tenant, storage.pageservers_up))
    rows.emplace_back(each.public_fields())
        .update({{"project", clients::project_label(config, tenant.id)},
                 {"tenant_id", to_string(tenant.id)},
                 {"pageserver", tenant.shards[each.number].pageserver},
                 {"error", each.status ? each.status->error : ""}});
}

Result<json> overview(const state::Cluster& cluster, const findings::Observations& observed) {
  const state::ClusterConfig& config = cluster.config;
  json page = machine_overview(cluster);
  page.update({{"api", node::api_url(config)},
               {"proxy", to_string(node::local_address(config.proxy.listen))},
               {"domain", config.proxy.domain}});
  for (const char* list : {"projects", "shards", "endpoints", "operations"}) page[list] = json::array();
  HELIUM_ASSIGN(const std::vector<state::Endpoint> endpoints, control::load_endpoints(cluster));
  for (const state::Endpoint& endpoint : endpoints) page["endpoints"].push_back(endpoint_overview(cluster, endpoint));
  auto tenant_problems = clients::find_tenant_problems(config);
  page["findings"] = findings::collect(cluster, observed, findings::Scope::kEverything).list;
  page["reconcilers"] = fetch_reconcilers(config);
  page["recovery_point"] = recovery_point_overview(cluster, observed.recovery_point);
  page["state_backup"] = state_backup_overview(cluster);
  page["drill"] = drill_overview(cluster);
  for (const state::TenantConfig& tenant : config.tenants) {
    if (tenant_problems[tenant.id].state.empty())
      tenant_problems[tenant.id].state = summarize_findings(page["findings"], tenant.id);
    page["projects"].push_back({{"id", to_string(tenant.id)},
                                {"name", tenant.project.name},
                                {"branches", std::ranges::count_if(tenant.timelines, &state::Branch::is_listed,
                                                                   &state::TimelineConfig::branch)},
                                {"trouble", tenant.project.deleted ? "deleted" : tenant_problems[tenant.id].state}});
    if (tenant.shards.size() > 1) add_shard_rows(config, tenant, observed.storage, page["shards"]);
    HELIUM_ASSIGN(const std::vector<control::Operation> open, control::open_operations(cluster, tenant.id));
    for (const control::Operation& each : open)
      page["operations"].push_back({{"id", each.id},
                                    {"step", enum_name(each.steps.at(each.next_step).kind)},
                                    {"error", each.error.full_text()}});
  }
  return page;
}

void print_overview_table(const json& list, const std::vector<const char*>& titles,
                          const std::vector<const char*>& fields) {
  state::Columns columns;
  for (size_t i = 0; i < titles.size(); ++i) {
    const bool is_size = std::string_view(fields[i]).ends_with("_bytes");
    columns.emplace_back(titles[i], fields[i], [is_size](const json& value) {
      return is_size ? (value.is_number() ? format_size(value) : "-") : value == "" ? "-" : state::cell_text(value);
    });
  }
  if (!list.empty()) print_to(stdout, "\n{}", state::format_list(list, columns));
}

// Prints the status of a node without the control role, which knows only its own daemons.
Status print_node_status(const state::Cluster& cluster) {
  const state::NodeConfig& own = *cluster.config.find_node(cluster.config.own_node);
  const std::string control = cluster.config.control_addresses().at(0).host;
  const Status contact = check_contact_with_control(cluster);
  json page = machine_overview(cluster);
  page.update({{"node", own}, {"control", {{"host", control}, {"error", contact ? "" : contact.error().message}}}});
  if (api_options().as_json) return state::print_json(page);
  print_line("cluster  {}\nnode     {}, in zone {}\ncontrol  {}: {}\ndisk     {}", cluster.dir().string(), own.name,
             own.zone, control, contact ? "connected" : contact.error().message, describe_disk(page["disk"]));
  print_store_move(page["store_move"]);
  print_overview_table(page["daemons"], {"DAEMON", "ADDRESS", "PID", "STATUS"}, {"name", "address", "pid", "status"});
  return {};
}

Status cluster_status(const state::Cluster& cluster) {
  if (!cluster.config.runs_role(state::NodeRole::kControl)) return print_node_status(cluster);
  const findings::Observations observed = findings::observe(cluster);
  HELIUM_ASSIGN(json page, overview(cluster, observed));
  const controller::NodeOverview& nodes = observed.nodes;
  if (!nodes.nodes.empty()) page["nodes"] = admin::nodes_as_json(nodes);
  if (api_options().as_json) return state::print_json(page);
  print_line("cluster  {}\napi      {}\nproxy    {}, for *.{}\ndisk     {}", cluster.dir().string(),
             page.value("api", ""), page.value("proxy", ""), page.value("domain", ""), describe_disk(page["disk"]));
  print_store_move(page["store_move"]);
  print_line("backup   {}", page["recovery_point"].value("summary", ""));
  print_line("state    {}", page["state_backup"].value("status", ""));
  print_line("drill    {}", page["drill"].value("summary", ""));
  if (page["state_backup"].value("expiry_is_paused", false)) print_line("restore  {}", findings::kUnconfirmedRestore);
  if (!nodes.nodes.empty()) print_to(stdout, "\n{}", admin::nodes_as_table(nodes));

  print_overview_table(page["daemons"], {"DAEMON", "ADDRESS", "PID", "STATUS"}, {"name", "address", "pid", "status"});
  print_overview_table(page["projects"], {"PROJECT", "NAME", "BRANCHES", "PROBLEM"},
                       {"id", "name", "branches", "trouble"});
  print_overview_table(
      page["shards"], {"SHARD", "PROJECT", "PAGESERVER", "SIZE", "UNFILTERED", "LAG", "STATUS", "WAITS BECAUSE"},
      {"number", "project", "pageserver", "physical_bytes", "unfiltered_bytes", "lag_bytes", "state", "error"});
  print_overview_table(page["endpoints"], {"ENDPOINT", "ID", "PROJECT", "BRANCH", "MODE", "ADDRESS", "LAG", "STATUS"},
                       {"name", "id", "project", "branch_name", "mode", "address", "lag_bytes", "status"});
  print_overview_table(page["operations"], {"UNFINISHED OPERATION", "STEP", "WAITS BECAUSE"}, {"id", "step", "error"});
  print_reconciler_problems(page["reconcilers"]);
  if (!page["findings"].empty()) print_line("");
  print_findings(page["findings"]);
  return {};
}

}  // namespace

void add_status_command(CommandLine& line) {
  add_command(line, "status",
              "Show an overview of the cluster: addresses, disk space, daemons, projects, endpoints and problems.",
              cluster_status)
      .json_flag(api_options().as_json);
}

}  // namespace helium::cli
