#include "cli/offline/settings/config_commands.h"

#include <set>
#include <sstream>

#include "cli/offline/commands/commands.h"
#include "cli/offline/local_server.h"
#include "cli/remote/api_command.h"
#include "common/base/output.h"
#include "common/io/durable_file.h"
#include "common/state/error_codes.h"
#include "common/state/work_lock.h"
#include "control/store/etcd/replica.h"
#include "node/daemons/daemons.h"
#include "node/daemons/front.h"
#include "control/admin/settings_change.h"

namespace helium::cli {
namespace {

using admin::Assignments;
using state::Effect;
using state::Setting;

// Returns those of a daemon's options that say where it listens, with their values.
std::vector<std::string> listen_options(const std::vector<std::string>& arguments) {
  std::vector<std::string> options;
  for (size_t i = 0; i + 1 < arguments.size(); ++i) {
    const std::string& name = arguments[i];
    if (name.starts_with("--listen") || (name.starts_with("--") && name.ends_with("-port")))
      options.push_back(name + " " + arguments[i + 1]);
  }
  return options;
}

bool listens_as_configured(const node::Daemon& daemon, pid_t pid) {
  std::istringstream command_line(read_text_file(fmt::format("/proc/{}/cmdline", pid)).value_or(""));
  std::vector<std::string> arguments;
  for (std::string word; std::getline(command_line, word, '\0');) arguments.push_back(word);
  return arguments.empty() || listen_options(arguments) == listen_options(daemon.arguments);
}

// Restarts those of the API and the proxy that `effects` names. `running` holds the names of the daemons that were
// running before the change.
Status restart_for(state::Cluster& cluster, const std::set<Effect>& effects, const std::set<std::string>& running) {
  // Stop the API first and start it last, because the two daemons may be exchanging their ports.
  const bool restarts_api = effects.contains(Effect::kApiRestart) && running.contains("control");
  if (restarts_api) HELIUM_TRY(node::stop_daemons({front_daemon_named(cluster, "control")}, node::StopMode::kFast));
  if (effects.contains(Effect::kProxyRestart) && running.contains("proxy")) HELIUM_TRY(restart_proxy(cluster));
  return restarts_api ? start_front(cluster, "control") : Status();
}

// This command does not start the control plane, because a setting, such as its port, may be what keeps it from
// starting.
Status commit_settings(state::Cluster& cluster, const std::vector<std::string>& words) {
  if (!state::etcd::is_follower(cluster.dir()) && !control_daemon_responds(cluster))
    return admin::store_settings(cluster, words);
  return HELIUM_CALL(ApiClient(), store_settings, words);
}

Status change_settings(const ApiClient& api, const Assignments& assignments, bool may_restart) {
  if (api.is_remote()) {
    std::vector<std::string> words;
    for (const auto& [setting, value] : assignments) words.push_back(setting->name + "=" + value);
    return HELIUM_CALL(api, change_settings, words);
  }
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
  HELIUM_ASSIGN(const admin::SettingsChange change, admin::check_settings_change(cluster, assignments));
  const auto& [effects, previous, wanted] = change;
  std::set<std::string> running;
  for (const node::Daemon& daemon : node::all_daemons(cluster)) {
    if (node::find_daemon(daemon)) running.insert(daemon.name);
  }
  HELIUM_TRY(commit_settings(cluster, wanted));
  HELIUM_TRY(cluster.load());
  if (Status applied = may_restart ? restart_for(cluster, effects, running) : Status(); !applied) {
    print_progress("Returning to the previous settings ...");
    HELIUM_TRY(commit_settings(cluster, previous));
    HELIUM_TRY(cluster.load());
    keep_first_error(applied, restart_for(cluster, effects, running));
    return applied;
  }
  admin::print_settings_change(cluster, assignments, change, !running.empty(), may_restart);
  return {};
}

Status restart_cluster(node::StopMode mode) {
  Status status = stop_cluster_and_unit(mode);
  // After an unclean stop everything has stopped, so start the cluster again and report that error at the end.
  if (!status && status.error().code != kUncleanStop) return status;
  keep_first_error(status, start_cluster_and_unit(/*with_endpoints=*/true));
  return status;
}

// Restarts the running daemons one at a time, so that a majority of the safekeepers keeps running. It stops at the
// first failure, because a program that does not start would otherwise take all safekeepers down.
Status restart_daemons() {
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
  HELIUM_ASSIGN(const state::WorkLock lock, state::lock_daemons(cluster));
  // The control plane is first, because it starts the agents, which may already be those of a new release.
  std::vector<node::Daemon> daemons = node::storage_daemons(cluster);
  daemons.insert(daemons.begin(), front_daemon_named(cluster, "control"));
  daemons.push_back(node::node_agent_daemon(cluster));
  for (const node::Daemon& daemon : daemons) {
    if (!node::find_daemon(daemon)) continue;
    HELIUM_TRY(node::stop_daemons({daemon}, node::StopMode::kFast));
    HELIUM_TRY(node::start_daemons({daemon}));
  }
  return node::find_daemon(front_daemon_named(cluster, "proxy")) ? restart_proxy(cluster) : Status();
}

Result<Assignments> default_assignments(const std::vector<std::string>& names) {
  state::ClusterConfig defaults;
  defaults.pgpass = true;  // As in `helium init`.
  Assignments assignments;
  for (const std::string& name : names) {
    HELIUM_ASSIGN(const Setting* setting, admin::find_setting(name));
    assignments.emplace_back(setting, setting->get(defaults));
  }
  return assignments;
}

}  // namespace

void add_setting_options(CLI::App& command, state::ClusterConfig& config) {
  for (const Setting& setting : state::all_settings()) {
    const auto assign = [&](const std::string& text) {
      if (const Status set = setting.set(config, text); !set)
        throw CLI::ValidationError("--" + setting.name, set.error().message);
    };
    const std::string initial = setting.get(config), &text = setting.description;
    if (initial == "false") {
      command.add_flag_callback("--" + setting.name, std::bind_front(assign, "true"), text);
    } else if (initial == "true") {
      command.add_flag_callback("--no-" + setting.name, std::bind_front(assign, "false"),
                                fmt::format("Do not {:c}{}", std::tolower(text[0]), text.substr(1)));
    } else {
      command.add_option_function<std::string>("--" + setting.name, assign, text)->default_str(initial);
    }
  }
}

Status restart_proxy(state::Cluster& cluster) {
  const node::Daemon proxy = front_daemon_named(cluster, "proxy");
  const std::optional<pid_t> pid = node::find_daemon(proxy);
  if (pid && listens_as_configured(proxy, *pid)) {
    HELIUM_ASSIGN(const state::WorkLock lock, state::lock_daemons(cluster));
    return node::replace_daemon(proxy);
  }
  if (pid) {
    print_line("The proxy's address has changed, so its sessions end.");
    HELIUM_TRY(node::stop_daemons({proxy}, node::StopMode::kFast));
  }
  return start_front(cluster, proxy.name);
}

void add_config_commands(CommandLine& line) {
  static bool keeps_endpoints = false, has_no_restart = false;
  static std::string name;
  static std::vector<std::string> words;
  add_command(line, "restart", "Stop the cluster and start it again. All sessions end.",
              [] { return keeps_endpoints ? restart_daemons() : restart_cluster(selected_stop_mode); })
      .stop_mode()
      .flag("--keep-endpoints", keeps_endpoints,
            "Restart only the running daemons, one at a time. Endpoints and their sessions keep running. Use "
            "this after an upgrade of Helium.")
      .excludes("--mode");

  const Command group =
      line.group("config", "Show and change the cluster's settings. See docs/reference/configuration.md.");
  const AdminAction get{[](const ApiClient& api) -> Status {
    if (api.is_remote()) return HELIUM_CALL(api, show_settings, name, api_options().as_json);
    HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
    return admin::show_settings(cluster, name, api_options().as_json);
  }};
  add_command(group, "get", "Show one setting or all of them.", get)
      .nonempty("name", name, "Name of the setting. Default: all settings.")
      .json_flag(api_options().as_json);
  const auto add = [&](const char* word, const char* description, auto parse) {
    const AdminAction change{[parse](const ApiClient& api) -> Status {
      HELIUM_ASSIGN(const Assignments assignments, parse(words));
      return change_settings(api, assignments, !has_no_restart);
    }};
    return add_command(group, word, description, change)
        .flag("--no-restart", has_no_restart, "Only store the change, and do not restart the API or the proxy.");
  };
  add("set",
      "Check and change settings. Restarts the API or the proxy if necessary, and says if another restart "
      "is needed.",
      admin::parse_assignments)
      .option("settings", words, "One or more settings, each as 'NAME VALUE' or 'NAME=VALUE'.", kRequired);
  add("unset", "Return settings to their defaults.", default_assignments)
      .option("names", words, "Names of the settings.", kRequired);
}

}  // namespace helium::cli
