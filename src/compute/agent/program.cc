#include "compute/agent/program.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <poll.h>
#include <sys/file.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cstdio>
#include <filesystem>
#include <iostream>
#include <iterator>
#include <optional>
#include <thread>
#include <utility>
#include <vector>

#include "common/auth/identity.h"
#include "common/base/cluster_identity.h"
#include "common/base/daemon.h"
#include "common/base/log.h"
#include "common/base/log_file.h"
#include "common/base/readiness.h"
#include "compute/agent/compute.h"
#include "compute/agent/postgres/data_directory.h"
#include "compute/agent/server/heartbeat.h"
#include "compute/agent/server/http_api.h"
#include "compute/agent/saved_state/saved_settings.h"
#include "compute/agent/postgres/postgres_process.h"
#include "compute/agent/postgres/settings.h"
#include "compute/agent/postgres/settings_trial.h"
#include "compute/agent/postgres/shared_memory_dir.h"
#include "common/io/durable_file.h"
#include "common/io/privileges.h"
#include "common/io/untrusted_file.h"
#include "common/wire/endpoint_sockets.h"
#include "compute/agent/postgres/sized_settings.h"
#include "compute/vfs/eviction/disk_space_manager.h"
#include "compute/agent/sandbox/gateway_client.h"
#include "compute/agent/sandbox/supervisor.h"
#include "common/auth/inherited_credentials.h"
#include "compute/agent/sandbox/disk_image.h"
#include "compute/vfs/warm_start/saved_cache.h"
#include "common/base/text/program_options.h"
#include "compute/agent/server/lease_timer.h"

namespace helium::agent {
namespace {

namespace fs = std::filesystem;

constexpr std::chrono::seconds kDiscardTimeout{3};
constexpr const char* kPostgresLog = "postgres.log";
constexpr size_t kSpecBytesMax = 1 << 20;

// Ensures that only one compute_ctl runs in the directory. The lock is held until the process exits.
Result<Fd> lock_dir() {
  HELIUM_ASSIGN(Fd lock, open_untrusted_file("compute_ctl.lock", O_CREAT | O_RDWR, 0600));
  if (::flock(lock.get(), LOCK_EX | LOCK_NB) != 0) {
    return fail(ErrorCode::kExists, "another compute_ctl is running in this directory", "Stop the endpoint first.");
  }
  return lock;
}

// Marker files that the agent writes for the control plane. "fenced" shows that this endpoint stopped because another
// compute took over its timeline. "elected" shows that this endpoint has taken the timeline over from the previous
// primary, which is therefore being stopped.
constexpr const char* kFencedFile = "fenced";
constexpr const char* kElectedFile = "elected";

void write_marker_file(const char* name, std::string_view text) {
  const Result<Fd> file = open_file(name, O_CREAT | O_TRUNC | O_WRONLY, 0600);
  const Status written = file ? pwrite_all(*file, as_bytes(text), 0) : Status(fail(file.error()));
  if (!written) log::warn("could not write a marker file", {{"file", name}, {"error", written.error()}});
}

Result<EndpointSpec> read_spec(const std::string& text) {
  HELIUM_ASSIGN(EndpointSpec spec, parse_endpoint_spec(text));
  for (const auto& [name, value] : spec.settings) HELIUM_TRY(check_user_setting(name, value));
  return spec;
}

SettingsInput trial_input(const EndpointSpec& spec, std::vector<pg::SystemSetting> saved) {
  return {.user = spec.settings,
          .saved = std::move(saved),
          .pg_version = spec.pg_version,
          .pg_address = spec.pg_address,
          .minimums = {},
          .mode = spec.mode,
          .preloads_statistics = has_statistics_library(spec.pg_bin_dir)};
}

// Checks that PostgreSQL can start. This runs before the election, so that a compute that cannot serve does not stop
// the one that is serving.
Status check_can_serve(const EndpointSpec& spec, bool takes_over, const Fd& library) {
  const std::string program = spec.pg_bin_dir + "/postgres";
  if (::access(program.c_str(), X_OK) != 0) return fail_errno(fmt::format("run '{}'", program), errno);
  if (Result<Fd> listener = spec.pg_address.host.empty() ? Fd() : tcp_listen(spec.pg_address); !listener) {
    Error error = std::move(listener).error().context(fmt::format("PostgreSQL's port {}", spec.pg_address.port));
    error.hint = "Choose another port with 'helium endpoint create'.";
    return fail(std::move(error));
  }
  // Without a take-over, a failed start stops no other compute. So skip the trial start that tests the settings, which
  // takes as long as the real start.
  if (!takes_over) return {};
  // Clear out the files of an earlier run first. They may fill the disk and leave no space for the trial start.
  HELIUM_TRY(make_empty_dirs("."));
  // ALTER SYSTEM settings never block a start. If only they keep PostgreSQL from starting, they are set aside later,
  // with a notice.
  HELIUM_ASSIGN(SavedSettings saved, load_saved_settings("."));
  if (!saved.settings.empty() && try_settings(program, library, trial_input(spec, std::move(saved.settings))))
    return {};
  Status trial_result = try_settings(program, library, trial_input(spec, {}));
  if (!trial_result && trial_result.error().code == ErrorCode::kInvalid && trial_result.error().hint.empty()) {
    trial_result.error().hint = "Change them with 'helium endpoint set NAME -c name=value' or '--unset name'.";
  }
  return trial_result;
}

// Stops the compute if its directory is deleted, because its files would be lost and it could no longer be stopped in
// the normal way.
void stop_if_dir_deleted(const std::stop_token& stop, const DirWatch& dir, Compute& compute) {
  constexpr std::chrono::milliseconds kInterval{1000}, kTimeout{10'000};
  while (!stop.stop_requested()) {
    if (dir.was_removed()) {
      log::error("stopping because the endpoint's directory was deleted or replaced", {{"folder", dir.dir()}});
      compute.request_stop(StopMode::kImmediate);
      if (!compute.wait_ended(kTimeout)) std::_Exit(kExitFailed);
      return;
    }
    if (compute.wait_ended(kInterval)) return;
  }
}

// Cancels this compute's take-over of the timeline from a running primary if the process that requested it has exited
// or given up. Otherwise the take-over could happen unexpectedly later. Once this compute is elected, the old primary
// is fenced, so it is too late to cancel. `cancel_pipe` carries no data. The requester closes it to cancel.
void cancel_takeover_on_hangup(const std::stop_token& stop, const Fd& cancel_pipe, Compute& compute) {
  constexpr int kInterval = 100;
  constexpr std::chrono::milliseconds kEndTimeout{60'000};
  pollfd end{cancel_pipe.get(), 0, 0};  // Wait only for hangup.
  while (!stop.stop_requested() && !compute.was_elected()) {
    if (::poll(&end, 1, kInterval) <= 0) continue;
    if (compute.was_elected()) break;
    log::info("canceling the take-over because the requesting process stopped waiting before the election was won");
    compute.request_stop(StopMode::kImmediate);
    // Wait before checking was_elected() below, because the election may still be won while the compute is stopping.
    compute.wait_ended(kEndTimeout);
    break;
  }
  if (compute.was_elected()) write_marker_file(kElectedFile, "the timeline was taken over\n");
}

// Moves the pipe on stdin to a close-on-exec descriptor, so that no child inherits it.
Result<Fd> take_cancel_pipe() {
  Fd cancel_pipe(::fcntl(STDIN_FILENO, F_DUPFD_CLOEXEC, STDERR_FILENO + 1));
  if (!cancel_pipe) return fail_errno("duplicate stdin", errno);
  HELIUM_ASSIGN(const Fd dev_null, open_file("/dev/null", O_RDONLY));
  if (::dup2(dev_null.get(), STDIN_FILENO) < 0) return fail_errno("close stdin", errno);
  return cancel_pipe;
}

// Implements --check-spec for the control plane. Reads an endpoint.json from stdin and checks that PostgreSQL accepts
// its settings.
Result<int> check_spec() {
  const std::string text{std::istreambuf_iterator<char>(std::cin), std::istreambuf_iterator<char>()};
  HELIUM_ASSIGN(const EndpointSpec spec, read_spec(text));
  HELIUM_ASSIGN(const Fd library, open_library());
  std::string dir = (fs::temp_directory_path() / "helium_settings_XXXXXX").string();
  if (::mkdtemp(dir.data()) == nullptr || ::chdir(dir.c_str()) != 0)
    return fail_errno(fmt::format("create directory '{}'", dir), errno);
  become_subreaper();
  const Status trial_result = try_settings(spec.pg_bin_dir + "/postgres", library, trial_input(spec, {}));
  std::error_code ignored;
  fs::remove_all(dir, ignored);
  HELIUM_TRY(trial_result);
  return 0;
}

// Rotates postgres.log in place, because PostgreSQL's processes keep it open and cannot be made to reopen it.
void rotate_postgres_log(const std::stop_token& stop, Compute& compute) {
  constexpr std::chrono::milliseconds kInterval{1000};
  if (is_sandboxed()) return;  // The supervisor moves the log out of the sandbox.
  while (!stop.stop_requested() && !compute.wait_ended(kInterval)) rotate_shared_log(kPostgresLog);
}

struct SizeOptions {
  wire::ComputeUnits units;
  std::string memory_limit_file;  // If it is empty, the endpoint has no limits and `units` has no effect.
  std::string spec_digest;        // If it is empty, the node cannot freeze the endpoint.
};

// Fills in the settings and the cache size that the user has not chosen.
void apply_size(const SizeOptions& size, EndpointSpec& spec) {
  if (size.memory_limit_file.empty()) return;
  spec.memory_limit_file = size.memory_limit_file;
  spec.settings.merge(sized_settings(size.units, spec.pg_version));
  std::error_code ignored;
  if (spec.cache_bytes == 0)
    spec.cache_bytes = std::min(sized_cache_bytes(size.units), vfs::default_budget(fs::space(".", ignored).available));
}

std::vector<std::string> flags_in_sandbox(const EndpointSpec& spec, bool takes_over, const SizeOptions& size) {
  std::vector<std::string> flags{fmt::format("--min-cu={}", size.units.min), fmt::format("--max-cu={}", size.units.max),
                                 fmt::format("--temp-limit-bytes={}", spec.disk_limits.temporary_limit_bytes)};
  if (!size.spec_digest.empty()) flags.push_back("--spec-digest=" + size.spec_digest);
  if (takes_over) flags.push_back("--take-over");
  if (spec.warm_start.starts_cold) flags.push_back("--cold");
  if (spec.warm_start.prewarms) flags.push_back("--prewarm");
  return flags;
}

int report_outcome(const Result<int>& status) {
  if (!status) std::fprintf(stderr, "compute_ctl: %s\n", status.error().full_text().c_str());
  return status.value_or(kExitFailed);
}

Result<int> check_sandbox(const std::string& dir) {
  if (::chdir(dir.c_str()) != 0) return fail_errno(fmt::format("change to directory '{}'", dir), errno);
  HELIUM_TRY(try_sandbox());
  return 0;
}

Status enter_sandbox(int credentials_fd) {
  use_gateway();
  ::fcntl(credentials_fd, F_SETFD, FD_CLOEXEC);
  return auth::adopt_credentials(Fd(credentials_fd));
}

Result<int> run(const std::string& endpoint_dir, const std::string& credentials, const std::string& primary_lock_path,
                bool takes_over, WarmStartOptions warm_start, DiskLimits disk_limits, const SizeOptions& size,
                const SandboxOptions& sandbox, int credentials_fd, bool needs_lease, Follow follow) {
  const auto started = std::chrono::steady_clock::now();
  ::umask(0077);
  Fd cancel_pipe;
  if (takes_over) {
    HELIUM_ASSIGN(cancel_pipe, take_cancel_pipe());
  }
  HELIUM_TRY(credentials_fd >= 0 ? enter_sandbox(credentials_fd) : auth::load_credentials(credentials));
  HELIUM_ASSIGN(Fd library, open_library());
  if (::chdir(endpoint_dir.c_str()) != 0)
    return fail_errno(fmt::format("change to the endpoint's directory '{}'", endpoint_dir), errno);
  const DirWatch dir(endpoint_dir);
  HELIUM_ASSIGN(const std::string text, read_untrusted_file("endpoint.json", kSpecBytesMax));
  HELIUM_ASSIGN(EndpointSpec spec, read_spec(text));
  if ((spec.mode == EndpointMode::kFollower) != (follow != nullptr))
    return fail(ErrorCode::kInvalid, "this program cannot run an endpoint of that mode");
  spec.warm_start = warm_start;
  spec.disk_limits = disk_limits;
  apply_size(size, spec);
  Fd primary_lock;  // Opened before root privileges are dropped, because PostgreSQL's user has no access to it.
  if (!primary_lock_path.empty()) {
    HELIUM_ASSIGN(primary_lock, open_file(primary_lock_path, O_RDONLY));
    spec.primary_lock_fd = primary_lock.get();
  }
  set_own_cluster(spec.cluster);
  HELIUM_ASSIGN(const Fd lock, lock_dir());
  ::unlink(kFencedFile);
  if (sandbox.disk_bytes != 0)
    std::_Exit(report_outcome(
        supervise_sandbox(spec, sandbox, credentials, flags_in_sandbox(spec, takes_over, size), cancel_pipe)));
  HELIUM_ASSIGN(const std::optional<RunAs> user, choose_postgres_user());
  if (user) {
    HELIUM_TRY(chown_tree(".", *user, "endpoint.json"));
    HELIUM_TRY(drop_privileges(*user));
  }
  if (follow != nullptr) return follow(spec);
  become_subreaper();
  SharedMemoryDir::remove_orphans_if_low_on_space();
  HELIUM_TRY(restore_saved_settings("."));
  HELIUM_TRY(check_can_serve(spec, takes_over, library));
  HELIUM_ASSIGN(Fd log, open_file(kPostgresLog, O_CREAT | O_WRONLY | O_APPEND, 0600));

  log::limit_waits_for_disk();

  Compute compute(Compute::Options{spec, std::move(library), std::move(log), started});
  LeaseTimer lease_timer(compute, sandbox.endpoint_id);
  if (!spec.pg_address.host.empty()) HELIUM_TRY(lease_timer.start(needs_lease));
  SuspendController suspend_controller(compute, size.spec_digest);
  const DatabaseChecks database_checks(compute, suspend_controller.session());
  const Heartbeat heartbeat(compute, database_checks);
  HELIUM_TRY(suspend_controller.start());
  http::Server server(make_metrics(compute));
  add_routes(server, compute, suspend_controller);
  HELIUM_TRY(server.start(spec.http_address));
  log::info("compute_ctl started", {{"endpoint", spec.name},
                                    {"timeline", spec.timeline.timeline},
                                    {"http_port", spec.http_address.port},
                                    {"user", user ? user->name : std::string("unchanged")}});

  const std::jthread watch([&](const std::stop_token& stop) { stop_if_dir_deleted(stop, dir, compute); });
  std::jthread cancel_watch;
  if (cancel_pipe)
    cancel_watch =
        std::jthread([&](const std::stop_token& stop) { cancel_takeover_on_hangup(stop, cancel_pipe, compute); });
  const std::jthread log_rotator([&](const std::stop_token& stop_token) { rotate_postgres_log(stop_token, compute); });
  const int status = compute.run();
  const Compute::State state = compute.state();
  server.stop();
  ::unlink(wire::kAgentHttpSocket);
  if (status == kExitFenced) write_marker_file(kFencedFile, "another compute took the timeline over\n");
  discard_local_files(".", kDiscardTimeout);
  if (is_sandboxed()) {
    const Result<vfs::SavedCacheDir> saved = vfs::SavedCacheDir::open(kSavedCache);
    if (saved && saved->manifest().head().unlogged_end == 0) write_marker_file(kNoUnloggedTablesFile, "");
  }
  // The process that started the agent reads this error from the log, and adds the endpoint's name.
  if (status == kExitFailed) return fail(ErrorCode::kInternal, state.error);
  log::info("compute_ctl exiting", {{"status", status}});
  return status;
}

}  // namespace

constexpr int kExitUsage = 2;

int run_endpoint_program(int argc, char** argv, const char* version, Follow follow) {
  block_stop_signals();
  take_ready_pipe();
  ProgramOptions app("compute_ctl: runs one endpoint's PostgreSQL on Helium's storage");
  app.add_version(version);
  std::string endpoint_dir, credentials, primary_lock;
  bool check_only = false, takes_over = false, needs_lease = false;
  const ProgramOption dir = app.add_option("--endpoint-dir", endpoint_dir,
                                           "Directory of the endpoint. It must contain "
                                           "endpoint.json.");
  app.add_option("--credentials", credentials, auth::kCredentialsHelp);
  app.add_option("--primary-lock", primary_lock,
                 "Absolute path of an empty file that all primaries of the timeline on this machine share. A new "
                 "primary uses it to find and kill the PostgreSQL of older ones.");
  app.add_flag("--check-spec", check_only,
               "Read an endpoint.json from stdin, check that PostgreSQL accepts its "
               "settings, and exit.")
      .excludes(dir);
  app.add_flag("--take-over", takes_over,
               "Take the timeline over from a running primary. Tests the settings first, "
               "and cancels the take-over if stdin is closed before the election is won.");
  WarmStartOptions warm_start;
  app.add_flag("--cold", warm_start.starts_cold,
               "Discard the cache saved at the last stop. Prewarm only if --prewarm is "
               "given.");
  app.add_flag("--prewarm", warm_start.prewarms, "Fetch the timeline's hot blocks in the background.");
  DiskLimits disk_limits;
  app.add_option("--temp-limit-bytes", disk_limits.temporary_limit_bytes,
                 "Maximum total size of temporary files, in bytes. 0 derives the limit from the disk.");
  app.add_option("--disk-reserve-bytes", disk_limits.disk_reserve_bytes,
                 "Disk space that the cache and temporary files must leave free, in bytes.");
  SizeOptions size;
  const ProgramOption limit_file = app.add_option(
      "--memory-limit-file", size.memory_limit_file,
      "File with the endpoint's memory limit in bytes. Each PostgreSQL process may allocate half of it.");
  app.add_option(
      "--spec-digest", size.spec_digest,
      "Pause instead of stopping when idle, so that the node can freeze the endpoint. A request to resume must have this text.");
  app.add_option("--min-cu", size.units.min, "Guaranteed size in compute units. It sets defaults.").needs(limit_file);
  app.add_option("--max-cu", size.units.max, "Largest size in compute units. It sets defaults.").needs(limit_file);
  SandboxOptions sandbox;
  int credentials_fd = -1;
  bool checks_sandbox = false;
  app.add_option("--sandbox-disk-bytes", sandbox.disk_bytes, "Run the endpoint in a sandbox with a disk of this size.")
      .needs(limit_file);
  app.add_option("--sandbox-addresses", sandbox.addresses_file, "File with the addresses that the sandbox may reach.");
  app.add_option("--endpoint-id", sandbox.endpoint_id, "The id under which the agent reaches the relay.");
  app.add_flag("--needs-lease", needs_lease,
               "End an endpoint with a TCP port unless the relay confirms the node's lease.");
  app.add_option("--in-sandbox", credentials_fd,
                 "The supervisor of a sandbox passes the descriptor of the credentials here.");
  app.add_flag("--check-sandbox", checks_sandbox,
               "Check that a sandbox can be created in the empty directory --endpoint-dir, and exit.");
  app.parse_or_exit(argc, argv);
  if (endpoint_dir.empty() && !check_only) {
    std::fputs("--endpoint-dir is required\nRun with --help for more information.\n", stderr);
    return kExitUsage;
  }

  if (const char* cold = std::getenv("HELIUM_COLD"); cold != nullptr && std::string_view(cold) == "1") {
    warm_start.starts_cold = true;
    warm_start.saves_cache = false;
  }
  if (check_only) return report_outcome(check_spec());
  if (checks_sandbox) return report_outcome(check_sandbox(endpoint_dir));
  return report_outcome(run(endpoint_dir, credentials, primary_lock, takes_over, warm_start, disk_limits, size, sandbox,
                            credentials_fd, needs_lease, follow));
}

}  // namespace helium::agent
