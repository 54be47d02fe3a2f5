// Declares `helium status` and `api-key`, and implements `ca`, `control` and `proxy`.

#include <nlohmann/json.hpp>

#include "cli/arguments.h"
#include "cli/remote/admin_command.h"
#include "cli/offline/settings/config_commands.h"
#include "common/auth/certificates.h"
#include "common/base/output.h"
#include "common/io/durable_file.h"
#include "control/core/endpoints/routes.h"
#include "control/store/etcd/replica.h"
#include "common/state/work_lock.h"
#include "node/daemons/daemons.h"
#include "node/daemons/front.h"
#include "cli/offline/local_server.h"
#include "cli/offline/commands/commands.h"

namespace helium::cli {
namespace {

void add_key_commands(CommandLine& line) {
  static admin::KeyOptions key;
  static bool as_json = false;
  static std::string id;
  CLI::App& group = *add_group(line.app, "api-key", "Manage keys for the HTTP API. See docs/guides/api.md.");
  CLI::App* command =
      add_action(line, group, "create", "Create an API key and print it. The key cannot be shown again.",
                 AdminAction{[](const ApiClient& api) {
                   if (!key.branches_of.empty() && key.project.empty()) key.project = selected_project(api);
                   return HELIUM_CALL(api, create_key, key);
                 }});
  command->add_option("name", key.name, "Name of the key, for example its owner or purpose.")->required();
  CLI::Option* read_only =
      command->add_flag("--read-only", key.is_read_only, "Create a key that cannot change anything or read passwords.");
  not_empty(command->add_option("--project,--tenant-id", key.project,
                                "Restrict the key to this project, given by ID or name. Default: all "
                                "projects."));
  not_empty(
      command->add_option(
          "--branches-of", key.branches_of,
          "Create a restricted key, which can use only the expiring branches that it creates from this branch, and cannot merge. The branch is given by name or ID."))
      ->excludes(read_only);
  command->add_flag(
      "--server-commands", key.runs_server_commands,
      "Let the key also run the operator's commands, such as 'helium endpoint' and 'helium user'. That is as powerful as a login on the server.");
  CLI::Option* duration = command->add_option("--expires-in", key.duration,
                                              "Duration after which the key expires, for example 30d. Default: the "
                                              "key never expires.");
  CLI::Option* time =
      command->add_option("--expires-at", key.time, "Time at which the key expires, for example 2027-01-31T00:00:00Z.");
  not_empty(duration);
  not_empty(time->excludes(duration));
  add_action(line, group, "list", "List all API keys.", HELIUM_ADMIN_ACTION(list_keys, as_json))
      ->add_flag("--json", as_json, "Print the output as JSON.");
  add_action(line, group, "revoke", "Revoke an API key.", HELIUM_ADMIN_ACTION(revoke_key, id))
      ->add_option("id", id, "ID of the key, as shown by 'helium api-key list'.")
      ->required();
}

Status back_up_state(const std::filesystem::path& file) {
  HELIUM_ASSIGN(const state::Cluster cluster, state::Cluster::open());
  if (std::error_code ignored; std::filesystem::exists(file, ignored))
    return fail(ErrorCode::kExists, fmt::format("file '{}' already exists", file.string()),
                "Choose another file name.");
  HELIUM_ASSIGN(const Bytes image, cluster.state().image());
  if (const Status written = write_durable(std::filesystem::absolute(file), image); !written)
    return fail(written.error().code, written.error().message, "Choose a file in a directory that you can write to.");
  print_line("Copied the state to '{}'. It contains the cluster's keys, so keep it secret.", file.string());
  return {};
}

// The control plane needs helium_node, which limits, freezes and watches the endpoints.
Status start_node_agent(const state::Cluster& cluster, bool starts_the_others) {
  const node::Daemon agent = node::node_agent_daemon(cluster);
  if (!starts_the_others && node::find_daemon(agent)) return {};
  Status first_error;
  for (const node::Daemon& each : node::all_daemons(cluster)) {
    if (each.id == agent.id || each.id == "relay")
      keep_first_error(first_error, node::start_daemons({each}));
    else if (!starts_the_others && !node::find_daemon(each) && !node::has_crashed(each))
      node::keep_stopped(each);
  }
  return first_error;
}

Status print_ca() {
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
  {
    // Write a missing file from control.db first, so that no second CA is created.
    HELIUM_ASSIGN(const state::ClusterLock lock, cluster.take_lock());
    HELIUM_TRY(state::sync_state_files(cluster));
    HELIUM_TRY(auth::ensure_ca(cluster.dir() / "proxy"));
    HELIUM_TRY(state::sync_state_files(cluster));
  }
  HELIUM_ASSIGN(const std::string certificate, auth::read_ca_certificate(cluster.dir() / "proxy"));
  if (const std::string& own = cluster.config.proxy.tls_cert; !own.empty())
    print_progress("note: the proxy and the API use the certificate '{}', so clients do not need this CA.", own);
  print_to(stdout, "{}", certificate);
  return {};
}

void add_front_daemon_commands(CommandLine& line, const std::string& name, const std::string& description) {
  static node::StopMode mode = node::StopMode::kFast;
  CLI::App& group = *add_group(line.app, name, description);
  const std::string title = name == "control" ? "the control plane" : "the proxy";
  const auto add = [&](const char* word, const std::string& help,
                       Status (*action)(state::Cluster&, const node::Daemon&)) {
    return add_action(line, group, word, help, [name, action]() -> Status {
      HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
      const std::vector<node::Daemon> daemons = node::front_daemons(cluster);
      return action(cluster, *std::ranges::find(daemons, name, &node::Daemon::name));
    });
  };
  add("start", "Start " + title + ".",
      [](state::Cluster& cluster, const node::Daemon& daemon) { return start_front(cluster, daemon.name); });
  add_stop_mode_option(
      add("stop", "Stop " + title + ". Endpoints keep running.",
          [](state::Cluster&, const node::Daemon& daemon) { return node::stop_daemons({daemon}, mode); }),
      mode);
  add("status", "Show whether " + title + " is running and responding.",
      [](state::Cluster&, const node::Daemon& daemon) { return node::print_daemon_status(daemon); });
  if (name == "control") {
    static std::string file;
    CLI::App* backup = add_action(line, group, "backup",
                                  "Write a consistent copy of control.db to a file. The cluster may be "
                                  "running.",
                                  [] { return back_up_state(file); });
    not_empty(backup->add_option("file", file, "Path of the backup file. It must not exist yet.")->required());
    return;
  }
  add("restart", "Restart the proxy. Client sessions stay open, unless its address has changed.",
      [](state::Cluster& cluster, const node::Daemon&) { return restart_proxy(cluster); });
}

}  // namespace

Status start_front(state::Cluster& cluster, std::string_view only) {
  HELIUM_ASSIGN(const state::WorkLock lock, state::lock_daemons(cluster));
  {
    HELIUM_ASSIGN(const state::ClusterLock cluster_lock, cluster.take_lock());
    HELIUM_TRY(cluster.load());
    HELIUM_TRY(state::sync_state_files(cluster));
    // Rewrite the routing files, which map endpoints to addresses, before the proxy reads them, because a power loss
    // may have left stale ones.
    if (!state::etcd::is_follower(cluster.dir())) HELIUM_TRY(control::publish_routes_at_start(cluster));
  }
  // A control plane that another command has started has that command's environment, and is not part of the service.
  if (const node::Daemon control = node::front_daemons(cluster).front();
      only != "proxy" && !node::is_node_started(cluster) && node::find_daemon(control))
    HELIUM_TRY(node::stop_daemons({control}, node::StopMode::kFast));
  Status started;
  do {  // Retry if another cluster took the same ports at the same moment.
    const auto before = std::pair(cluster.config.control, cluster.config.proxy);
    HELIUM_TRY(move_taken_front_ports(cluster));
    if (!started && before == std::pair(cluster.config.control, cluster.config.proxy)) break;
    std::vector<node::Daemon> daemons = node::front_daemons(cluster);
    std::erase_if(daemons, [&](const node::Daemon& each) { return !only.empty() && each.name != only; });
    if (!cluster.config.runs_role(state::NodeRole::kProxy))
      std::erase_if(daemons, [](const node::Daemon& each) { return each.name == "proxy"; });
    started = node::start_daemons(daemons);
  } while (!started);
  if (only != "proxy") keep_first_error(started, start_node_agent(cluster, /*starts_the_others=*/only.empty()));
  // The proxy may have created its CA.
  return started ? state::sync_state_files(cluster) : started;
}

void add_front_commands(CommandLine& line) {
  static bool as_json = false;
  add_action(line, line.app, "status",
             "Show an overview of the cluster: addresses, disk space, daemons, projects, "
             "endpoints and problems.",
             [] { return cluster_status(as_json); })
      ->add_flag("--json", as_json, "Print the output as JSON.");
  add_key_commands(line);
  add_action(line, line.app, "ca",
             "Print the certificate of the cluster's certificate authority, with which clients verify the proxy and "
             "the API.",
             print_ca);
  add_front_daemon_commands(line, "control", "Manage the control plane, which serves the API and wakes endpoints.");
  add_front_daemon_commands(line, "proxy", "Manage the proxy, which routes client connections to endpoints.");
}

}  // namespace helium::cli
