// Implements the commands of `helium admin` for pageservers, the broker and layer files, and `stop` and `status` of all
// daemons.

#include <nlohmann/json.hpp>

#include "cli/offline/commands/commands.h"
#include "cli/offline/local_server.h"
#include "common/base/output.h"
#include "common/process/ports.h"
#include "common/state/endpoint.h"
#include "common/state/table.h"
#include "common/state/work_lock.h"
#include "control/clients/storage_api.h"
#include "control/clients/timelines.h"
#include "node/daemons/daemons.h"

namespace helium::cli {
namespace {

Result<std::vector<node::Daemon>> pageserver_daemons(const state::Cluster& cluster, std::optional<uint64_t> only) {
  if (only) {
    HELIUM_ASSIGN(const state::PageserverConfig chosen, cluster.config.find_pageserver(*only));
    HELIUM_TRY(node::check_is_local(cluster.config, chosen.node, fmt::format("pageserver {}", *only)));
  }
  std::vector<node::Daemon> daemons;
  for (const state::PageserverConfig& pageserver : cluster.config.pageservers) {
    if (pageserver.node != cluster.config.own_node) continue;
    if (!only || pageserver.id == only) daemons.push_back(node::pageserver_daemon(cluster, pageserver));
  }
  if (daemons.empty()) return fail(ErrorCode::kNotFound, "this node has no pageserver");
  return daemons;
}

Status list_pageservers(const state::Cluster& cluster) {
  json list = json::array();
  for (const state::PageserverConfig& pageserver : cluster.config.pageservers) {
    const node::Daemon daemon = node::pageserver_daemon(cluster, pageserver);
    const bool is_remote = pageserver.node != cluster.config.own_node;
    const std::optional<pid_t> pid = is_remote ? std::nullopt : node::find_daemon(daemon);
    const char* status = clients::check_pageserver(cluster.config, pageserver.id) ? "running"
                         : pid || is_remote                                       ? "silent"
                                                                                  : "stopped";
    std::vector<std::string> tenants;
    for (const ShardId& shard : cluster.config.shards_at(pageserver.id)) tenants.push_back(to_string(shard));

    list.push_back({{"id", pageserver.id},
                    {"address", to_string(cluster.config.direct_address(pageserver))},
                    {"http_address", to_string(cluster.config.http_address(pageserver))},
                    {"pid", pid ? json(*pid) : json()},
                    {"tenants", tenants},
                    {"status", status}});
  }
  const state::Column tenants{"SHARDS", "tenants", [](const json& ids) { return std::to_string(ids.size()); }};
  return state::print_list(
      list, api_options().as_json,
      {{"ID", "id"}, {"ADDRESS", "address"}, {"HTTP", "http_address"}, {"PID", "pid"}, tenants, {"STATUS", "status"}});
}

Status fsck_tenant(state::Cluster& cluster) {
  HELIUM_ASSIGN(const state::TenantConfig* tenant, clients::find_tenant(cluster.config, api_options().project));
  const auto store = cluster.object_store();
  if (!store)
    return fail(ErrorCode::kInvalid, "this cluster has no object store",
                "Run 'helium admin layer dump FILE...' to check the files on the pageserver's disk.");
  std::vector<std::string> arguments{"--datadir", cluster.pageserver_files(tenant->shards[0].pageserver).dir.string(),
                                     "--fsck", to_string(tenant->id)};
  append_arguments(*store, arguments);
  return state::exec_sibling_program("pageserver", std::move(arguments));
}

Status start_selected(state::Cluster& cluster, const SelectDaemons& select) {
  HELIUM_ASSIGN(const state::WorkLock lock, state::lock_daemons(cluster));
  HELIUM_TRY(cluster.load());
  HELIUM_ASSIGN(const Daemons daemons, select(cluster));
  return node::start_daemons(daemons);
}

Status stop_selected(const state::Cluster& cluster, const SelectDaemons& select) {
  HELIUM_ASSIGN(const Daemons daemons, select(cluster));
  return node::stop_daemons(daemons, selected_stop_mode);
}

void add_pageserver_commands(const Command& group) {
  static std::optional<uint64_t> id, to;
  const auto select = [](const state::Cluster& cluster) { return pageserver_daemons(cluster, id); };
  const auto start = [=](state::Cluster& cluster) -> Status {
    HELIUM_TRY(start_selected(cluster, select));
    return report_storage_start(cluster, std::nullopt);
  };
  const auto restart = [=](state::Cluster& cluster) -> Status {
    HELIUM_TRY(stop_selected(cluster, select));
    return start(cluster);
  };
  add_command(group, "start", "Start one or all pageservers.", start);
  add_daemon_stop(group,
                  "Stop one or all pageservers. Queries that need an uncached page wait until the pageserver is "
                  "running again.",
                  select);
  add_command(group, "restart", "Restart one or all pageservers.", restart).stop_mode();
  add_daemon_status(group, "Show whether one or all pageservers are running and responding.", select);
  for (const char* name : {"start", "stop", "restart", "status"})
    group[name].option("id", id, "ID of the pageserver. Default: all pageservers.");
  add_command(group, "list", "List all pageservers.", list_pageservers).json_flag(api_options().as_json);

  static admin::PageserverOptions added;
  const char* const budget_help = "As for 'helium init'. Default: the value of the most recently added pageserver.";
  add_command(group, "add", "Create and start an additional pageserver.", HELIUM_ADMIN_ACTION(add_pageserver, added))
      .option("--port", added.port, "Page service port of the new pageserver. Default: a free port.")
      .option("--http-port", added.http_port, "HTTP port of the new pageserver. Default: a free port.")
      .option("--disk-budget", added.disk_budget, budget_help)
      .option("--memory-budget", added.memory_budget, budget_help)
      .option("--job-budget", added.job_budget, budget_help);
  add_command(group, "remove", "Stop a pageserver and remove it from the cluster. It must not have any tenants.",
              HELIUM_ADMIN_ACTION(remove_pageserver, *id))
      .option("id", id, "ID of the pageserver.", kRequired);
  add_command(group, "drain",
              "Move all tenants of a pageserver to other pageservers. The pageserver does not need to be running.",
              HELIUM_ADMIN_ACTION(drain_pageserver, *id, to))
      .option("id", id, "ID of the pageserver.", kRequired)
      .option("--to", to,
              "ID of the pageserver to move the tenants to. Default: for each tenant, the pageserver with the "
              "fewest shards.");
}

}  // namespace

Status report_storage_start(const state::Cluster& cluster, std::optional<uint64_t> safekeeper) {
  if (state::etcd::is_follower(cluster.dir()) || !control_daemon_responds(cluster)) return {};
  return HELIUM_CALL(ApiClient(), update_started_storage, safekeeper);
}

Command add_daemon_stop(const Command& group, const std::string& description, const SelectDaemons& select) {
  const auto stop = [select](state::Cluster& cluster) { return stop_selected(cluster, select); };
  return add_command(group, "stop", description, stop).stop_mode();
}

Command add_daemon_status(const Command& group, const std::string& description, const SelectDaemons& select) {
  const auto show = [select](state::Cluster& cluster) -> Status {
    HELIUM_ASSIGN(const Daemons daemons, select(cluster));
    Status first_error;
    json list = json::array();
    for (const node::Daemon& daemon : daemons) {
      const Result<std::string> text = capture_result([&] { return node::print_daemon_status(daemon); });
      if (!text) keep_first_error(first_error, fail(text.error()));
      if (text && !api_options().as_json) print_line("{}", *text);
      const std::optional<pid_t> pid = node::find_daemon(daemon);
      list.push_back({{"name", daemon.name},
                      {"address", daemon.address()},
                      {"pid", pid ? json(*pid) : json()},
                      {"status", text  ? "running"
                                 : pid ? "silent"
                                       : "stopped"}});
    }
    if (api_options().as_json) HELIUM_TRY(state::print_json(list));
    return first_error;
  };
  return add_command(group, "status", description, show).json_flag(api_options().as_json);
}

void add_storage_commands(CommandLine& line) {
  const Command group = line["admin"];
  add_pageserver_commands(group.group("pageserver", "Manage the pageservers, which store the pages of all branches."));

  const Command broker = group.group(
      "storage_broker", "Manage the storage broker, through which pageservers and safekeepers find each other.");
  const auto select = [](const state::Cluster& cluster) { return Daemons{node::broker_daemon(cluster)}; };
  add_command(broker, "start", "Start the storage broker.",
              [=](state::Cluster& cluster) { return start_selected(cluster, select); });
  add_daemon_stop(broker, "Stop the storage broker. Daemons that have already found each other keep exchanging data.",
                  select);
  add_daemon_status(broker, "Show whether the storage broker is running and responding.", select);

  static std::vector<std::string> files;
  static bool with_entries = false;
  const auto dump = [] {
    if (with_entries) files.emplace_back("--entries");
    return state::exec_sibling_program("layer_dump", files);
  };
  add_command(group, "fsck",
              "Read and check all of a tenant's layer files in the object store. The cluster does not need to be "
              "running.",
              fsck_tenant)
      .project(api_options().project);
  const Command layer = group.group("layer", "Inspect the pageserver's layer files.");
  add_command(layer, "dump", "Print and check the contents of layer files or timeline index files.", dump)
      .option("file", files, "Paths of the layer files or index files.", kRequired)
      .flag("-e,--entries", with_entries, "Also list every entry with its key, LSN, kind and size.");
}

}  // namespace helium::cli
