#include "compute/agent/postgres/postgres_process.h"

#include <dirent.h>
#include <fcntl.h>
#include <fmt/format.h>
#include <signal.h>
#include <sys/eventfd.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <charconv>
#include <chrono>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <optional>
#include <thread>

#include "common/base/log.h"
#include "common/io/durable_file.h"
#include "common/process/environment.h"
#include "common/process/process_stat.h"

namespace helium::agent {

Result<Fd> open_library() {
  std::error_code error;
  const std::filesystem::path self = std::filesystem::read_symlink("/proc/self/exe", error);
  if (error) return fail(ErrorCode::kIo, fmt::format("could not find the path of this program: {}", error.message()));
  const std::filesystem::path path = self.parent_path() / "libhelium_vfs.so";
  Result<Fd> library = open_file(path, O_RDONLY);
  if (!library) {
    return fail(std::move(library).error().context(
        fmt::format("could not open the file layer library in the directory of {}", self.filename().string())));
  }
  struct stat status{};
  if (::fstat(library->get(), &status) != 0) return fail_errno(fmt::format("stat '{}'", path.string()), errno);
  // The dynamic linker would only print a warning, and start PostgreSQL without the library.
  if (::geteuid() == 0 && (status.st_mode & S_IROTH) == 0) {
    return fail(ErrorCode::kInvalid, fmt::format("'{}' is not readable by PostgreSQL's user", path.string()),
                fmt::format("Run 'chmod a+r {}'.", path.string()));
  }
  return library;
}

Result<pid_t> spawn_with_hooks(process::SpawnOptions options, int library_fd) {
  std::vector<std::string> variables = options.environment.value_or(std::vector<std::string>());
  variables.push_back(fmt::format("LD_PRELOAD=/proc/self/fd/{}", library_fd));
  options.environment = process::postgres_environment(variables);
  options.inherited_fds.push_back(library_fd);
  // Up to version 15, PostgreSQL changes directory to locate its binary and then returns by path name. That would
  // fail if it has no access to the parents of the current directory. It enters the data directory by itself.
  if (options.working_dir.empty()) options.working_dir = "/";
  if (options.stdin_fd == process::kInherit) options.stdin_fd = process::kDevNull;
  options.new_session = true;  // Detach from the terminal, which may belong to root.
  options.die_with_parent = options.unblock_signals = options.default_sigpipe = true;
  return process::spawn(options);
}

Result<pid_t> spawn_postgres(const PostgresCommand& command) {
  process::SpawnOptions options{.argv = {command.program, "-D", fmt::format("/proc/self/fd/{}", command.pgdata_fd)},
                                .environment = command.environment,
                                .stdout_fd = command.log_fd,
                                .stderr_fd = command.log_fd,
                                .inherited_fds = command.inherited_fds,
                                .use_vfork = true,
                                .failure_prefix = "compute_ctl: "};
  options.argv.insert(options.argv.end(), command.arguments.begin(), command.arguments.end());
  options.inherited_fds.push_back(command.pgdata_fd);
  if (command.single_user_script_fd >= 0) {
    options.argv.insert(options.argv.begin() + 1, {"--single", "-j"});
    options.stdin_fd = command.single_user_script_fd;
    options.stdout_fd = process::kDevNull;
  }
  return spawn_with_hooks(std::move(options), command.library_fd);
}

void HeldPostgres::hold(const PostgresCommand& predicted) {
  gate_ = Fd(::eventfd(0, EFD_CLOEXEC));
  if (!gate_) return;
  PostgresCommand gated = predicted_ = predicted;
  gated.inherited_fds.push_back(gate_.get());
  gated.environment.push_back(fmt::format("HELIUM_VFS_GATE_FD={}", gate_.get()));
  pid_ = spawn_postgres(gated).value_or(0);
}

Result<pid_t> HeldPostgres::release(const PostgresCommand& command) {
  const pid_t held = std::exchange(pid_, 0);
  const Fd gate = std::move(gate_);
  if (held != 0 && ::waitpid(held, nullptr, WNOHANG) == 0) {
    if (command == predicted_ && ::eventfd_write(gate.get(), 1) == 0) return held;
    ::kill(held, SIGKILL);
  }
  return spawn_postgres(command);
}

std::string postmaster_status(std::string_view lock_file) {
  constexpr int kStatusLine = 8;
  for (int line = 1; line < kStatusLine; ++line) {
    const size_t newline = lock_file.find('\n');
    if (newline == std::string_view::npos) return "";
    lock_file.remove_prefix(newline + 1);
  }
  lock_file = lock_file.substr(0, lock_file.find('\n'));
  while (!lock_file.empty() && lock_file.back() == ' ') lock_file.remove_suffix(1);
  return std::string(lock_file);
}

void become_subreaper() { ::prctl(PR_SET_CHILD_SUBREAPER, 1); }

std::vector<pid_t> children_of(pid_t parent) {
  std::vector<pid_t> children;
  DIR* processes = ::opendir("/proc");
  if (processes == nullptr) return children;
  while (const dirent* entry = ::readdir(processes)) {
    if (entry->d_name[0] < '1' || entry->d_name[0] > '9') continue;
    pid_t pid = 0;
    std::from_chars(entry->d_name, entry->d_name + std::strlen(entry->d_name), pid);
    const std::optional<process::ProcessStat> stat = process::read_stat(pid);
    if (pid > 1 && stat && std::cmp_equal(stat->parent, parent)) children.push_back(pid);
  }
  ::closedir(processes);
  return children;
}

void kill_children() {
  for (const pid_t child : children_of(::getpid())) ::kill(child, SIGKILL);
}

bool kill_and_reap_descendants(int seconds) {
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(seconds);
  while (true) {
    pid_t reaped;
    do {
      reaped = ::waitpid(-1, nullptr, WNOHANG);
    } while (reaped > 0 || (reaped < 0 && errno == EINTR));
    if (reaped < 0 && errno == ECHILD) return true;
    kill_children();
    if (std::chrono::steady_clock::now() > deadline) return false;
    std::this_thread::sleep_for(std::chrono::milliseconds(2));
  }
}

}  // namespace helium::agent
