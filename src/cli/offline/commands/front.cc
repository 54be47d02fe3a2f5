// Implements `helium ca`, `control` and `proxy`.

#include "cli/offline/commands/commands.h"
#include "cli/offline/local_server.h"
#include "cli/offline/settings/config_commands.h"
#include "common/auth/certificates.h"
#include "common/base/output.h"
#include "common/io/durable_file.h"
#include "common/state/work_lock.h"
#include "control/core/endpoints/routes.h"
#include "control/store/etcd/replica.h"
#include "node/daemons/daemons.h"
#include "node/daemons/front.h"

namespace helium::cli {
namespace {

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

Status print_ca(state::Cluster& cluster) {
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

Command add_front_group(CommandLine& line, const char* name, const std::string& title, const char* purpose) {
  const Command group = line.group(name, fmt::format("Manage {}, which {}.", title, purpose));
  const auto select = [name](const state::Cluster& cluster) { return Daemons{front_daemon_named(cluster, name)}; };
  add_command(group, "start", "Start " + title + ".",
              [name](state::Cluster& cluster) { return start_front(cluster, name); });
  add_daemon_stop(group, "Stop " + title + ". Endpoints keep running.", select);
  add_daemon_status(group, "Show whether " + title + " is running and responding.", select);
  return group;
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

node::Daemon front_daemon_named(const state::Cluster& cluster, const std::string& name) {
  const std::vector<node::Daemon> daemons = node::front_daemons(cluster);
  return *std::ranges::find(daemons, name, &node::Daemon::name);
}

void add_front_commands(CommandLine& line) {
  static std::string file;
  add_command(line, "ca",
              "Print the certificate of the cluster's certificate authority, with which clients verify the proxy "
              "and the API.",
              print_ca)
      .json_value("certificate");
  const Command control = add_front_group(line, "control", "the control plane", "serves the API and wakes endpoints");
  add_command(control, "backup", "Write a consistent copy of control.db to a file. The cluster may be running.", [] {
    return back_up_state(file);
  }).nonempty("file", file, "Path of the backup file. It must not exist yet.", kRequired);
  const Command proxy = add_front_group(line, "proxy", "the proxy", "routes client connections to endpoints");
  add_command(proxy, "restart", "Restart the proxy. Client sessions stay open, unless its address has changed.",
              restart_proxy);
}

}  // namespace helium::cli
