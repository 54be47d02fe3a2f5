#include "compute/agent/sandbox/supervisor.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <linux/magic.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <sys/mount.h>
#include <sys/resource.h>
#include <sys/signalfd.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/syscall.h>
#include <sys/wait.h>

#include <thread>

#include "common/base/daemon.h"
#include "common/base/log.h"
#include "common/base/log_file.h"
#include "common/base/readiness.h"
#include "common/base/threads/periodic_task.h"
#include "common/io/durable_file.h"
#include "common/io/process_tree.h"
#include "common/process/environment.h"
#include "common/sandbox/bubblewrap.h"
#include "common/wire/agent_heartbeat.h"
#include "common/wire/proxy_link.h"
#include "common/wire/unclean_stop.h"
#include "compute/agent/postgres/data_directory.h"
#include "compute/agent/postgres/postgres_process.h"
#include "compute/agent/sandbox/disk_image.h"
#include "compute/agent/sandbox/file_mirror.h"
#include "compute/agent/sandbox/gateway.h"
#include "compute/agent/sandbox/gateway_client.h"
#include "compute/agent/sandbox/network.h"

namespace helium::agent {
namespace {

namespace fs = std::filesystem;
using Clock = std::chrono::steady_clock;

// A tmpfs that only the supervisor's mount namespace has.
constexpr const char* kPrivateDir = "cache/mounts";
constexpr std::chrono::seconds kSandboxImmediateStopTimeout{6};
// An agent can pretend to make progress for ever, so a fast stop also has a fixed limit.
constexpr std::chrono::seconds kSandboxFastStopTimeout{300};

// Removing a directory also detaches what other mount namespaces have mounted on it. Source: mount_namespaces(7).
void remove_sandbox_mounts() {
  for (const char* path : {wire::kSocketDir, kPrivateDir}) ::umount2(path, MNT_DETACH);
  std::error_code ignored;
  for (const char* path : {wire::kSocketDir, kCache}) fs::remove_all(path, ignored);
}

// Mounts the directory of the sockets for the whole machine, and then moves into a private mount namespace.
Status create_sandbox_mounts(uid_t tenant) {
  struct statfs disk{};
  if (::statfs(".", &disk) != 0 || (disk.f_type != EXT4_SUPER_MAGIC && disk.f_type != XFS_SUPER_MAGIC))
    return fail(ErrorCode::kInvalid, "the cluster's directory is not on ext4 or XFS, so disk space cannot be reserved",
                "Put the directory on one of these file systems.");
  HELIUM_ASSIGN(const std::optional<RunAs> proxy, choose_postgres_user());
  if (!proxy) return fail(ErrorCode::kInvalid, "only root can create a sandbox", "Run Helium as root.");
  remove_sandbox_mounts();
  // The sockets accept the superuser without a password, so only root and the proxy may enter the directory.
  if (::chown(".", 0, proxy->gid) != 0 || ::chmod(".", 0710) != 0)
    return fail_errno("protect the endpoint's directory", errno);
  for (const char* path : {wire::kSocketDir, kCache, kPrivateDir}) {
    if (::mkdir(path, 0700) != 0) return fail_errno(fmt::format("create directory '{}'", path), errno);
  }
  // Without MS_NOSYMFOLLOW, a tenant could send a client such as psql to the socket of another endpoint.
  if (::mount("helium", wire::kSocketDir, "tmpfs", MS_NOSUID | MS_NODEV | MS_NOEXEC | MS_NOSYMFOLLOW,
              fmt::format("size=64k,nr_inodes=32,mode=0775,gid={}", tenant).c_str()) != 0 ||
      ::unshare(CLONE_NEWNS) != 0 || ::mount(nullptr, "/", nullptr, MS_REC | MS_SLAVE, nullptr) != 0 ||
      ::mount("helium", kPrivateDir, "tmpfs", MS_NOSUID, "size=1m,mode=0700") != 0)
    return fail(ErrorCode::kIo, fail_errno("could not mount a file system", errno).error().message,
                "A container must be privileged.");
  return {};
}

// Copies the agent's log lines to this process's log, until all processes of the sandbox have exited.
void copy_agent_output(const Fd& pipe) {
  char buffer[16 << 10];
  for (ssize_t size; (size = ::read(pipe.get(), buffer, sizeof(buffer))) > 0 || (size < 0 && errno == EINTR);) {
    if (size < 0) continue;
    [[maybe_unused]] const ssize_t written = ::write(STDERR_FILENO, buffer, size);
    if (const char* path = std::getenv(kLogFileVariable)) rotate_own_log(path);
    std::this_thread::sleep_for(pause_after_writing(size));
  }
}

// Passes the stop signals on, and returns bubblewrap's wait status. It kills a sandbox that does not stop in time.
//
// The signals are never read. They stay pending, which shows the control plane that the endpoint is being stopped.
int wait_for_sandbox(pid_t sandbox, FileMirror& mirror) {
  const DirWatch dir(fs::absolute(kCache));
  const Fd exited(static_cast<int>(::syscall(SYS_pidfd_open, sandbox, 0)));
  sigset_t awaited, pending;
  sigemptyset(&awaited);
  for (const int number : {SIGTERM, SIGINT, SIGQUIT}) sigaddset(&awaited, number);
  const Fd signals(::signalfd(-1, &awaited, SFD_CLOEXEC));
  std::set<int> undelivered;
  Clock::time_point kill_time = Clock::time_point::max(), copy_time;
  int status = 0;
  while (::waitpid(sandbox, &status, WNOHANG) == 0) {
    const bool is_paused = Clock::now() < copy_time;
    pollfd events[] = {
        {exited.get(), POLLIN, 0}, {signals.get(), POLLIN, 0}, {is_paused ? -1 : mirror.events().get(), POLLIN, 0}};
    ::poll(events, std::size(events), is_paused || !undelivered.empty() ? 10 : 2000);
    ::sigpending(&pending);
    for (const int number : {SIGTERM, SIGINT, SIGQUIT}) {
      if (!sigismember(&pending, number) || !sigismember(&awaited, number)) continue;
      sigdelset(&awaited, number);
      ::signalfd(signals.get(), &awaited, 0);
      undelivered.insert(number);
      kill_time = std::min(kill_time,
                           Clock::now() + (number == SIGTERM ? kSandboxFastStopTimeout : kSandboxImmediateStopTimeout));
    }
    std::erase_if(undelivered, [&](int number) { return sandbox::signal_program(sandbox, number); });
    if (Clock::now() >= kill_time || dir.was_removed()) ::kill(sandbox, SIGKILL);
    if (Clock::now() < copy_time) continue;
    const size_t copied_bytes = mirror.copy_changes();
    copy_time = Clock::now() + pause_after_writing(copied_bytes);
  }
  return status;
}

// Ends pasta too, and returns when the kernel has released the files of all processes.
void end_sandbox_processes() {
  for (const pid_t child : children_of(::getpid())) ::kill(child, SIGKILL);
  while (::wait(nullptr) > 0 || errno == EINTR) continue;
}

class Supervisor {
 public:
  Supervisor(const EndpointSpec& spec, const SandboxOptions& options) : spec_(spec), options_(options) {}

  Result<int> run(const std::string& credentials, std::vector<std::string> flags, const Fd& cancel_pipe) {
    HELIUM_ASSIGN(egress_, sandbox::parse_egress(spec_.egress));
    // The proxy must not trust the saved roles once PostgreSQL can change them.
    const bool had_roles = ::unlink(wire::kRolesCopy) == 0;
    HELIUM_TRY(create_sandbox_mounts(uid_));
    DiskImage disk(private_dir_ / "disk");
    HELIUM_TRY(disk.mount(options_.disk_bytes, spec_.disk_limits.disk_reserve_bytes, uid_));
    const Result<int> status = run_agent(credentials, std::move(flags), cancel_pipe, had_roles);
    ::unlink(wire::kHeartbeatFile);  // Saving can take long, and must not count as a hang.
    if (const Status saved = disk.save(); !saved) {
      log::warn("could not save the cache, so unlogged tables will be empty", {{"error", saved.error()}});
      report_unclean_stop("its cache could not be saved");
    }
    return status;
  }

 private:
  void report_unclean_stop(std::string_view reason) const {
    if (spec_.mode == EndpointMode::kPrimary) (void)write_durable(wire::kUncleanStopFile, as_bytes(reason));
  }

  Result<int> run_agent(const std::string& credentials, std::vector<std::string> flags, const Fd& cancel_pipe,
                        bool had_roles) {
    FileMirror mirror(private_dir_ / "disk");
    HELIUM_TRY(mirror.start(uid_));
    if (had_roles) HELIUM_TRY(sync_dir("."));
    static Gateway gateway(spec_, options_.endpoint_id, options_.addresses_file);
    HELIUM_TRY(gateway.start(private_dir_ / "gateway"));
    HELIUM_ASSIGN(PipeEnds output, open_pipe_ends());
    std::jthread output_thread([&output] { copy_agent_output(output.read_end); });
    SandboxNetwork network(egress_, options_.addresses_file, private_dir_);
    const Result<pid_t> pid = launch(credentials, std::move(flags), cancel_pipe, std::move(output.write_end), network);
    int status = 0;
    if (pid) {
      PeriodicTask updates;
      if (!egress_.is_none()) {
        updates = PeriodicTask(std::chrono::seconds(2), PeriodicTask::FirstRun::kAfterInterval, [&] {
          const Status updated = network.update_rules();
          if (updated) return;
          // A tenant can cause this by using up its processes, and must not keep outdated rules that way.
          log::warn("stopping because the egress rules could not be updated", {{"error", updated.error()}});
          ::kill(::getpid(), SIGINT);
        });
      }
      status = wait_for_sandbox(*pid, mirror);
    }
    end_sandbox_processes();
    mirror.copy_changes();
    HELIUM_TRY(pid);
    if (WIFEXITED(status) && WEXITSTATUS(status) < 128) return WEXITSTATUS(status);
    report_unclean_stop("its agent was killed");
    return fail(ErrorCode::kInternal, "the agent was killed");
  }

  Result<pid_t> launch(const std::string& credentials, std::vector<std::string> flags, const Fd& cancel_pipe, Fd output,
                       SandboxNetwork& network) {
    sandbox::Sandbox sandbox(uid_);
    sandbox.add_postgres(spec_.pg_bin_dir);
    sandbox.add_writable(private_dir_ / "disk", "/endpoint");
    sandbox.add_writable(fs::absolute(wire::kSocketDir), fmt::format("/endpoint/{}", wire::kSocketDir));
    sandbox.add_read_only(private_dir_ / "gateway", kGatewayDir);
    sandbox.add_read_only(spec_.memory_limit_file, "/etc/memory_limit");
    HELIUM_ASSIGN(const Fd token_file, open_file(credentials, O_RDONLY));
    flags.insert(flags.begin(),
                 {sandbox.add_own_program(fs::read_symlink("/proc/self/exe")), "--endpoint-dir=/endpoint",
                  "--memory-limit-file=/etc/memory_limit", fmt::format("--in-sandbox={}", token_file.get())});
    process::SpawnOptions command{.argv = std::move(flags),
                                  .environment = process::sandbox_environment(),
                                  .stdin_fd = cancel_pipe ? cancel_pipe.get() : process::kDevNull,
                                  .stdout_fd = output.get(),
                                  .stderr_fd = output.get(),
                                  .inherited_fds = {token_file.get()},
                                  .use_vfork = true};
    if (ready_pipe >= 0) {
      command.environment->push_back(fmt::format("{}={}", kReadyPipeVariable, ready_pipe.load()));
      command.inherited_fds.push_back(ready_pipe);
    }
    return network.spawn(sandbox, std::move(command));
  }

  const EndpointSpec& spec_;
  const SandboxOptions& options_;
  const uid_t uid_ = sandbox::kFirstUid + ::getpid();
  const fs::path private_dir_ = fs::absolute(kPrivateDir);
  sandbox::Egress egress_;
};

Status run_trial_sandbox() {
  HELIUM_TRY(create_sandbox_mounts(sandbox::kFirstUid));
  HELIUM_TRY(DiskImage(fs::absolute(kPrivateDir) / "disk").mount(8 << 20, 0, sandbox::kFirstUid));
  sandbox::Sandbox sandbox;
  process::SpawnOptions command{.argv = {sandbox.add_own_program(fs::read_symlink("/proc/self/exe")), "--version"},
                                .stdout_fd = process::kDevNull};
  HELIUM_TRY(sandbox.wrap(command));
  HELIUM_ASSIGN(const pid_t pid, process::spawn(command));
  if (int status = -1; ::waitpid(pid, &status, 0) == pid && status == 0) return {};
  return fail(ErrorCode::kIo, "bubblewrap could not run compute_ctl",
              "The kernel needs namespaces and seccomp, and all users must be able to run Helium's programs.");
}

}  // namespace

Result<int> supervise_sandbox(const EndpointSpec& spec, const SandboxOptions& options, const std::string& credentials,
                              std::vector<std::string> agent_flags, const Fd& cancel_pipe) {
  ::umask(0022);  // The proxy reads the copies of the agent's files.
  const rlimit none{0, 0};
  ::setrlimit(RLIMIT_CORE, &none);
  ::setrlimit(RLIMIT_RTPRIO, &none);
  become_subreaper();
  const Result<int> status = Supervisor(spec, options).run(credentials, std::move(agent_flags), cancel_pipe);
  remove_sandbox_mounts();
  return status;
}

Status try_sandbox() {
  HELIUM_TRY(sandbox::find_tool("pasta", "passt"));
  HELIUM_TRY(sandbox::find_tool("nft", "nftables"));
  const Status outcome = run_trial_sandbox();
  remove_sandbox_mounts();
  return outcome;
}

}  // namespace helium::agent
