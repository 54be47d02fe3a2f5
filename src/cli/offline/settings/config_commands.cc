#include "cli/offline/settings/config_commands.h"

#include <set>
#include <sstream>

#include "cli/offline/commands/commands.h"
#include "cli/offline/local_server.h"
#include "cli/remote/api_command.h"
#include "common/base/output.h"
#include "common/http/tls.h"
#include "common/io/durable_file.h"
#include "common/io/pg_distribution.h"
#include "common/object_store/open_store.h"
#include "common/process/ports.h"
#include "common/state/endpoint.h"
#include "common/state/error_codes.h"
#include "common/state/postgres_builds.h"
#include "common/state/work_lock.h"
#include "control/admin/find_setting.h"
#include "control/admin/nodes.h"
#include "control/core/endpoints/registration.h"
#include "control/store/etcd/replica.h"
#include "node/daemons/daemons.h"
#include "node/daemons/front.h"
#include "node/endpoints/isolation.h"
#include "node/endpoints/local_limits.h"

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

Status check_new_address(const state::ClusterConfig& config, const state::FrontPorts& before,
                         const state::FrontPorts& after, const state::FrontPorts& other_daemon) {
  if (after.host != before.host) HELIUM_TRY(check_listen_host(after.host));
  for (const uint16_t port : {after.port, after.http_port}) {
    if (port == before.port || port == before.http_port) continue;
    std::optional<std::string> owner = state::port_owner(config, port);
    if (port == other_daemon.port || port == other_daemon.http_port) owner = "the API or the proxy";
    if (!owner && !process::is_port_free({after.host, port})) owner = process::describe(process::find_port_user(port));
    if (owner) {
      return fail(ErrorCode::kInvalid, fmt::format("port {} is not available, because it is used by {}", port, *owner),
                  "Choose another port. The next one must be free too, for status and metrics.");
    }
  }
  return {};
}

// Checks the changed settings against this machine and against each other.
Status check_new_settings(const state::ClusterConfig& before, const state::ClusterConfig& after, bool affects_proxy) {
  HELIUM_TRY(check_new_address(after, before.control.listen, after.control.listen, after.proxy.listen));
  HELIUM_TRY(check_new_address(after, before.proxy.listen, after.proxy.listen, after.control.listen));
  HELIUM_TRY(state::check_ports_differ(after));
  // Check the second port now, because the restart would end the proxy's sessions before it fails.
  const state::ProxyConfig& old_proxy = before.proxy;
  const std::set<uint16_t> held_ports{old_proxy.https_port, old_proxy.listen.port, old_proxy.listen.http_port,
                                      before.control.listen.port, before.control.listen.http_port};
  if (const uint16_t port = after.proxy.https_port; port != 0 && !held_ports.contains(port))
    HELIUM_TRY(process::wait_for_port({after.proxy.listen.host, port}, "https-port", "Choose another port."));
  if (affects_proxy) HELIUM_TRY(check_new_certificate(after.proxy));
  if (!after.pageservers.back().disk_budget.empty() && after.object_store == "none")
    return fail(ErrorCode::kInvalid, "disk-budget requires an object store, to which layers can be evicted");
  if (after.compute_limits != before.compute_limits) HELIUM_TRY(node::check_limits_supported(after));
  HELIUM_TRY(node::check_isolation_settings(after));
  if (after.s3 != before.s3) HELIUM_TRY(open_store({after.object_store, after.s3}));
  if (after.pg_distrib_dir == before.pg_distrib_dir) return {};
  return check_pg_distrib_dir(after.pg_distrib_dir);
}

// Starts PostgreSQL with the installation's settings as a trial, in each version that a branch uses. Without branches,
// it tries the newest installed version.
Status check_postgres_defaults(const state::ClusterConfig& planned) {
  std::set<int> versions;
  for (const state::TenantConfig& tenant : planned.tenants) {
    for (const state::TimelineConfig& timeline : tenant.timelines) versions.insert(timeline.pg_version);
  }
  if (const std::vector<int> installed = installed_pg_versions(planned.pg_distrib_dir);
      versions.empty() && !installed.empty())
    versions.insert(installed.back());
  // The trial needs a branch. This copy of the cluster gets one, and is never stored.
  HELIUM_ASSIGN(state::Cluster trial, state::Cluster::open());
  trial.config = planned;
  for (const int version : versions) {
    const state::TimelineConfig timeline{.id = random_id<TimelineId>(), .pg_version = version};
    trial.config.tenants = {{random_id<TenantId>(), {timeline}, planned.pageservers.front().id}};
    state::Endpoint sample{.name = "sample", .tenant = trial.config.tenants.front().id};
    sample.set_branch(timeline);
    if (Status checked = control::check_endpoint_settings(trial, sample); !checked)
      return fail(std::move(checked).error().context(fmt::format("try the settings on version {}", version)));
  }
  return {};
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

void print_pending_restart(const std::set<Effect>& effects, bool has_restarted) {
  const auto needs = [&](Effect effect) { return effects.contains(effect); };
  if (needs(Effect::kClusterRestart) || (!has_restarted && needs(Effect::kApiRestart)))
    return print_line("Run 'helium restart' to apply the change. That ends all sessions.");
  if (!has_restarted && needs(Effect::kProxyRestart)) print_line("Run 'helium proxy restart' to apply the change.");
  if (needs(Effect::kPageserverRestart)) print_line("Run 'helium admin pageserver restart' to apply the change.");
  if (needs(Effect::kEndpointRestart)) print_line("The change applies to each endpoint from its next start.");
}

void print_advice_for_nodes(state::Cluster& cluster, const std::set<Effect>& effects, const Assignments& assignments) {
  for (const auto& [setting, value] : assignments) {
    const std::string& name = setting->name;
    if (!value.empty() && (name == "pg-distrib-dir" || name == "s3-keys-file" || name == "s3-ca-file"))
      print_line("'{}' must exist on the other nodes too.", setting->get(cluster.config));
  }
  const std::set restarts{Effect::kClusterRestart, Effect::kPageserverRestart, Effect::kApiRestart,
                          Effect::kProxyRestart};
  if (std::ranges::find_first_of(effects, restarts) == effects.end()) return;
  admin::warn_of_outdated_nodes(cluster);
  print_line("Also run 'helium restart' on each of the other nodes, one at a time.");
}

// This command does not start the control plane, because a setting, such as its port, may be what keeps it from
// starting.
Status commit_settings(state::Cluster& cluster, const std::vector<std::string>& words) {
  if (!state::etcd::is_follower(cluster.dir()) && !control_daemon_responds(cluster))
    return admin::store_settings(cluster, words);
  return HELIUM_CALL(ApiClient(), store_settings, words);
}

Status change_settings(const Assignments& assignments, bool may_restart) {
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
  state::ClusterConfig planned = cluster.config;
  HELIUM_TRY(admin::assign_settings(planned, assignments));
  // An unchanged value counts too. That reloads a renewed certificate, and completes an interrupted command.
  std::set<Effect> effects;
  std::vector<std::string> previous, wanted;
  for (const auto& [setting, value] : assignments) {
    effects.insert(setting->effect);
    previous.push_back(setting->name + "=" + setting->get(cluster.config));
    wanted.push_back(setting->name + "=" + (setting->get(planned).starts_with('/') ? setting->get(planned) : value));
  }
  HELIUM_TRY(check_new_settings(cluster.config, planned, effects.contains(Effect::kProxyRestart)));
  // Record the builds first, because their records may be missing.
  if (planned.pg_distrib_dir != cluster.config.pg_distrib_dir) state::select_all_postgres(cluster);
  // Removing settings needs no trial, and must be possible while another one is invalid.
  if (!std::ranges::includes(cluster.config.postgres.settings, planned.postgres.settings))
    HELIUM_TRY(check_postgres_defaults(planned));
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
  for (const auto& [setting, value] : assignments) {
    const std::string stored = setting->get(cluster.config);
    print_line("{} is {}.", setting->name, stored.empty() ? "unset" : "'" + stored + "'");
  }
  if (!running.empty()) print_pending_restart(effects, may_restart);
  if (cluster.config.nodes.size() > 1) print_advice_for_nodes(cluster, effects, assignments);
  return {};
}

Status print_settings(const std::string& name) {
  HELIUM_ASSIGN(const state::Cluster cluster, state::Cluster::open());
  if (!name.empty()) {
    HELIUM_ASSIGN(const Setting* setting, admin::find_setting(name));
    return print_result({{name, setting->get(cluster.config)}}, setting->get(cluster.config));
  }
  nlohmann::json values;
  std::vector<std::vector<std::string>> rows;
  for (const Setting& setting : state::all_settings()) {
    const std::string value = setting.get(cluster.config);
    values[setting.name] = value;
    rows.push_back({setting.name, value.empty() ? "(default)" : value});
  }
  for (const auto& [pg_name, value] : cluster.config.postgres.settings) {
    rows.push_back({std::string(admin::kPostgresSettingPrefix) + pg_name, value});
    values[rows.back().front()] = value;
  }
  return print_rows(values, {"SETTING", "VALUE"}, rows);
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
  Assignments assignments;
  for (const std::string& name : names) {
    HELIUM_ASSIGN(const Setting* setting, admin::find_setting(name));
    assignments.emplace_back(setting, setting->get(state::ClusterConfig()));
  }
  return assignments;
}

}  // namespace

Status check_new_certificate(const state::ProxyConfig& proxy) {
  HELIUM_TRY(auth::check_domain(proxy.domain));
  if (proxy.tls_cert.empty() != proxy.tls_key.empty())
    return fail(ErrorCode::kInvalid, "tls-cert and tls-key belong together", "Set or unset both in one command.");
  if (proxy.tls_cert.empty()) return {};
  HELIUM_ASSIGN(const http::TlsContext context, http::server_tls(proxy.tls_cert, proxy.tls_key));
  // This is only a warning, because clients can name an endpoint without its host name.
  const std::string host = proxy.public_address.empty()
                               ? "ep-example." + proxy.domain
                               : proxy.public_address.substr(0, proxy.public_address.find(':'));
  if (const Status valid = http::check_server_certificate(context, host); !valid)
    print_progress("warning: {}, so clients that verify it will refuse to connect", valid.error().message);
  return {};
}

Status check_listen_host(const std::string& host) {
  if (tcp_listen({host, 0})) return {};
  return fail(ErrorCode::kInvalid, fmt::format("'{}' is not an address of this machine", host),
              "Use 0.0.0.0 for all addresses, or 127.0.0.1 for clients on this machine only.");
}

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
  add_command(group, "get", "Show one setting or all of them.", [] { return print_settings(name); })
      .nonempty("name", name, "Name of the setting. Default: all settings.")
      .json_flag(api_options().as_json);
  const auto add = [&](const char* word, const char* description, auto parse) {
    const Command command = add_command(group, word, description, [parse]() -> Status {
      HELIUM_ASSIGN(const Assignments assignments, parse(words));
      return change_settings(assignments, !has_no_restart);
    });
    return command.flag("--no-restart", has_no_restart,
                        "Only store the change, and do not restart the API or the proxy.");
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
