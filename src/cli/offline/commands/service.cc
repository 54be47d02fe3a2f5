// Implements `helium service`, which runs a cluster under systemd or as the first process of a container.

#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "cli/offline/commands/commands.h"
#include "common/base/daemon.h"
#include "common/base/output.h"
#include "common/io/durable_file.h"
#include "common/state/names.h"
#include "common/state/work_lock.h"
#include "node/daemons/daemons.h"
#include "node/daemons/front.h"
#include <sys/socket.h>
#include <sys/un.h>
#include <cstddef>
#include <cstdlib>
#include "common/state/error_codes.h"
#include "node/daemons/daemon_watch.h"

namespace helium::cli {
namespace {

namespace fs = std::filesystem;

// Restarts helium_node if it has crashed or hangs. It does the same for the other daemons.
Status restart_node_agent(std::optional<node::DaemonWatch>& watch) {
  HELIUM_ASSIGN(const state::Cluster cluster, state::Cluster::open());
  const node::Daemon agent = node::node_agent_daemon(cluster);
  if (!watch || watch->address() != agent.status) watch.emplace(agent);
  if (watch->check() || !node::has_crashed(agent)) return {};
  HELIUM_ASSIGN(const state::WorkLock lock, state::lock_daemons(cluster));
  return node::has_crashed(agent) && !node::was_stopped_by_command(agent) ? node::start_daemons({agent}) : Status();
}

// Continues with the new program if an upgrade has replaced this one, which may not understand the state that the new
// release writes. Returns only if the program is unchanged, or on failure.
Status switch_to_upgraded_program() {
  std::error_code error;
  if (!fs::read_symlink("/proc/self/exe", error).string().ends_with(" (deleted)")) return {};
  return state::exec_sibling_program("helium", {"service", "run", "--already-started"});
}

// Keeps helium_node running until a stop signal arrives, and then stops the cluster.
Status supervise(const state::Cluster& cluster) {
  constexpr Timeout kPollInterval{500}, kFailureBackoff{10'000};
  state::Cluster::ignores_invalid_edits = true;
  const DirWatch dir(cluster.dir());
  Status last;
  std::optional<node::DaemonWatch> watch;
  while (wait_for_stop(dir, last ? kPollInterval : kFailureBackoff) == 0) {
    while (::waitpid(-1, nullptr, WNOHANG) > 0) {
    }
    if (node::is_cluster_dir_being_deleted(cluster))
      return fail(ErrorCode::kNotFound, fmt::format("'{}' is being deleted", cluster.display_path()));
    last = switch_to_upgraded_program();
    keep_first_error(last, restart_node_agent(watch));
    if (!last) print_progress("warning: {}", last.error().full_text());
  }
  return stop_cluster(node::StopMode::kFast);
}

// Tells systemd that a service of Type=notify has started. Source: sd_notify(3), systemd 252.
Status notify_ready(const std::string& socket_name) {
  if (socket_name.empty()) return {};
  sockaddr_un address{.sun_family = AF_UNIX, .sun_path = {}};
  const size_t length = socket_name.copy(address.sun_path, sizeof address.sun_path);
  if (address.sun_path[0] == '@') address.sun_path[0] = '\0';  // The name is in the abstract namespace.
  const Fd socket(::socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0));
  constexpr std::string_view kMessage = "READY=1";
  if (::sendto(socket.get(), kMessage.data(), kMessage.size(), 0, reinterpret_cast<const sockaddr*>(&address),
               static_cast<socklen_t>(offsetof(sockaddr_un, sun_path) + length)) < 0)
    return fail_errno("notify systemd", errno);
  return {};
}

Status run_service(bool is_already_started) {
  block_stop_signals();
  // PostgreSQL would send its own notifications there, so remove the variable before any thread or process starts.
  const char* const variable = std::getenv("NOTIFY_SOCKET");
  const std::string notify_socket = variable == nullptr ? "" : variable;
  ::unsetenv("NOTIFY_SOCKET");
  state::Cluster::ignores_invalid_edits = is_already_started;
  HELIUM_ASSIGN(const state::Cluster cluster, state::Cluster::open());
  if (is_already_started) return supervise(cluster);
  const Status started = start_cluster(true);
  const auto is_running_or_optional = [](const node::Daemon& daemon) {
    return daemon.is_optional || node::find_daemon(daemon);
  };
  // Fail only if a required storage daemon is down. A failed endpoint does not fail the service.
  if (!started && !std::ranges::all_of(node::storage_daemons(cluster), is_running_or_optional)) return started;
  print_line("Helium runs");
  if (!started) print_progress("warning: {}", started.error().full_text());
  HELIUM_TRY(notify_ready(notify_socket));
  return supervise(cluster);
}

// Quotes a word for a unit file according to systemd.syntax(7), and escapes "%" according to systemd.unit(5).
std::string quote_unit_word(std::string_view text) {
  std::string word;
  for (const unsigned char c : text)
    word += c == '%' ? "%%" : c < ' ' || c == '"' || c == '\\' ? fmt::format("\\x{:02x}", c) : std::string(1, c);
  return '"' + word + '"';
}

constexpr std::string_view kUnitHead = "# Written by 'helium service install' for ";

Result<std::string> make_unit(const state::Cluster& cluster) {
  HELIUM_ASSIGN(const fs::path program, state::sibling_program("helium"));
  std::string environment = quote_unit_word("HELIUM_REPO_DIR=" + cluster.dir().string());
  for (const char* name : {"HELIUM_PG_USER", "HELIUM_POSTGRES_DIR", "PGPASSFILE"}) {
    if (const char* value = std::getenv(name)) environment += " " + quote_unit_word(fmt::format("{}={}", name, value));
  }
  return fmt::format(R"({0}{1}
[Unit]
Description=Helium, serverless PostgreSQL
After=network.target

[Service]
Type=notify
Environment={2}
ExecStart={3} service run
ExecReload={3} restart --keep-endpoints
Restart=on-failure
RestartSec=5
# The main process stops the daemons in the right order. If it crashes, they keep running.
KillMode=process
OOMPolicy=continue
TimeoutStartSec=900
TimeoutStopSec=180
TasksMax=infinity

[Install]
WantedBy={4}.target
)",
                     kUnitHead, quote_unit_word(cluster.dir().string()), environment, quote_unit_word(program.string()),
                     ::geteuid() == 0 ? "multi-user" : "default");
}

Result<fs::path> default_unit_dir() {
  if (::geteuid() == 0) return "/etc/systemd/system";
  if (const char* config = std::getenv("XDG_CONFIG_HOME"); config && *config) return fs::path(config) / "systemd/user";
  if (const char* home = std::getenv("HOME")) return fs::path(home) / ".config/systemd/user";
  return fail(ErrorCode::kInvalid, "could not choose a directory for the unit file, because HOME is not set",
              "Specify the directory with --dir.");
}

Status install_service(const std::string& name, const std::string& chosen_dir) {
  HELIUM_TRY(state::check_name("service", name));
  HELIUM_ASSIGN(const state::Cluster unopened_cluster, state::Cluster::locate());
  if (unopened_cluster.dir() == state::packaged_cluster_dir())
    return fail(ErrorCode::kExists, "Helium's package has already installed helium.service for this cluster",
                "Run 'helium start', which starts that unit.");
  if (struct stat status{}; ::stat(unopened_cluster.dir().c_str(), &status) == 0 && status.st_uid != ::geteuid())
    return fail(ErrorCode::kInvalid, fmt::format("'{}' belongs to another user", unopened_cluster.display_path()),
                "Run this command as that user.");
  HELIUM_ASSIGN(const state::Cluster cluster, state::Cluster::open());
  HELIUM_ASSIGN(const std::string unit, make_unit(cluster));
  HELIUM_ASSIGN(const fs::path dir, chosen_dir.empty() ? default_unit_dir() : fs::absolute(chosen_dir));
  const fs::path file = dir / (name + ".service");
  if (!read_text_file(file).value_or(unit).starts_with(unit.substr(0, unit.find('\n'))))
    return fail(ErrorCode::kExists,
                fmt::format("unit file '{}' exists and does not belong to this cluster", file.string()),
                "Choose another --name, or remove the file.");
  ::umask(0022);
  HELIUM_TRY(make_dirs(dir));
  HELIUM_TRY(write_durable(file, as_bytes(unit)));
  const bool is_root = ::geteuid() == 0;
  print_line(
      "Wrote '{0}'. To run the cluster as this service, now and after each boot:\n  helium stop && {1} daemon-reload "
      "&& {1} enable --now {2}{3}",
      file.string(), is_root ? "systemctl" : "systemctl --user", name, is_root ? "" : " && loginctl enable-linger");
  return {};
}

// The test for a running systemd is that of sd_booted(3).
bool has_packaged_unit(const state::Cluster& cluster) {
  return cluster.dir() == state::packaged_cluster_dir() && ::access("/run/systemd/system", F_OK) == 0;
}

// Runs "systemctl VERB helium.service". A failure is only a warning, because the cluster also works without the unit.
void control_unit(const std::string& verb) {
  const Result<process::ProgramResult> result = process::run_program({"/bin/systemctl", verb, "helium.service"}, "");
  if (!result || result->status != 0)
    print_progress("warning: could not {} helium.service. Run 'journalctl -u helium' to see why.", verb);
}

}  // namespace

void add_service_commands(CommandLine& line) {
  static std::string name = "helium", dir;
  static bool is_already_started = false;
  const Command group = line.group("service", "Run the cluster under systemd or in a container.");
  add_command(group, "install",
              "Write a systemd unit file for the cluster: a system unit if run as root, and a user unit otherwise.",
              [] { return install_service(name, dir); })
      .option("--name", name, "Name of the unit, without '.service'.", kShowsDefault)
      .option("--dir", dir,
              "Directory for the unit file. Default: /etc/systemd/system for root, and ~/.config/systemd/user for "
              "other users.");
  add_command(group, "run",
              "Run the cluster in the foreground: start it, restart daemons that crash, and stop it on SIGTERM.",
              [] { return run_service(is_already_started); })
      .flag("--already-started", is_already_started, "", kHidden);
}

Status start_cluster_and_unit(bool with_endpoints) {
  HELIUM_ASSIGN(const state::Cluster cluster, state::Cluster::locate());
  if (with_endpoints && has_packaged_unit(cluster) && cluster.exists()) {
    print_line("Starting helium.service.");
    control_unit("start");
  }
  // This reports the state of each daemon, and starts those that were stopped while the unit was active.
  return start_cluster(with_endpoints);
}

Status stop_cluster_and_unit(node::StopMode mode) {
  HELIUM_ASSIGN(const state::Cluster cluster, state::Cluster::locate());
  // The cluster is stopped first, because the unit knows no stop mode and prints nothing here.
  const Status stopped = stop_cluster(mode);
  const bool is_down = stopped || stopped.error().code == kUncleanStop;
  if (is_down && has_packaged_unit(cluster)) control_unit("stop");
  return stopped;
}

}  // namespace helium::cli
