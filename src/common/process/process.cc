#include "common/process/process.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <charconv>
#include <cstdlib>
#include <cstring>
#include <ctime>
#include <sstream>
#include <thread>

#include "common/base/log_file.h"
#include "common/base/readiness.h"
#include "common/base/failpoint.h"
#include "common/base/output.h"
#include "common/base/threads/backoff.h"
#include "common/base/threads/mutex.h"
#include "common/io/durable_file.h"
#include "common/io/untrusted_file.h"
#include "common/process/environment.h"
#include "common/process/spawn.h"
#include "common/base/threads/blocking_check.h"
#include "common/process/process_stat.h"

namespace helium::process {
namespace {

namespace fs = std::filesystem;

constexpr Timeout kExitTimeout = std::chrono::seconds(10);
constexpr size_t kPidFileBytesMax = 4096;

// Returns true if /proc/PID/status shows a pending SIGKILL.
bool is_being_killed(pid_t pid) {
  const Result<std::string> text = read_text_file(fmt::format("/proc/{}/status", pid));
  if (!text) return true;  // The process is already gone.
  for (const std::string_view name : {"\nSigPnd:\t", "\nShdPnd:\t"}) {
    const size_t at = text->find(name);
    if (at == std::string::npos) continue;
    uint64_t pending = 0;
    std::from_chars(text->data() + at + name.size(), text->data() + text->size(), pending, 16);
    if (pending >> (SIGKILL - 1) & 1) return true;
  }
  return false;
}

std::string boot_id() {
  Result<std::string> text = read_text_file("/proc/sys/kernel/random/boot_id");
  if (!text) return "unknown";
  return text->substr(0, text->find('\n'));
}

fs::path identity_file(const fs::path& pid_file) {
  fs::path path = pid_file;
  path += ".identity";
  return path;
}

std::string describe_identity(pid_t pid, uint64_t start_ticks) {
  return fmt::format("{} started {} boot {}\n", pid, start_ticks, boot_id());
}

std::optional<pid_t> read_pid(const fs::path& pid_file) {
  const Result<std::string> text = read_untrusted_file(pid_file, kPidFileBytesMax);
  if (!text) return std::nullopt;
  pid_t pid = 0;
  std::from_chars(text->data(), text->data() + text->size(), pid);
  return pid > 1 ? std::optional(pid) : std::nullopt;
}

Mutex spawned_mutex;
std::vector<pid_t> spawned_pids GUARDED_BY(spawned_mutex);

// Returns the variables that a daemon inherits. The agent and the proxy run as PostgreSQL's user, so they get only
// listed variables. The other daemons need the keys of the object store, but none of the command's passwords.
std::vector<std::string> inherited_variables(std::string_view program) {
  if (program.ends_with("/compute_ctl")) return restricted_environment();
  if (program.ends_with("/helium_proxy")) return restricted_environment({"HELIUM_PROXY_"});
  std::vector<std::string> variables;
  for (char** each = environ; *each != nullptr; ++each) {
    const std::string_view text = *each, name = text.substr(0, text.find('='));
    if (name != "HELIUM_ADMIN_PASSWORD" && name != "PGPASSWORD" && name != "NEON_API_KEY" && name != kLogFileVariable)
      variables.emplace_back(text);
  }
  pass_failpoints(FailpointScope::kDaemons, variables);
  return variables;
}

std::vector<std::string> daemon_environment(std::string_view program, const DaemonFiles& files, const Fd& ready) {
  // Pass the log file's path to the daemon, which rotates the file itself.
  std::vector<std::string> variables{fmt::format("{}={}", kLogFileVariable, fs::absolute(files.log_file).string())};
  if (ready) variables.push_back(fmt::format("{}={}", kReadyPipeVariable, ready.get()));
  for (std::string& each : inherited_variables(program)) variables.push_back(std::move(each));
  return variables;
}

// Writes a file without syncing it. Pid files need not survive a power loss, because the processes do not either.
Status write_small_file(const fs::path& path, std::string_view content) {
  HELIUM_ASSIGN(const Fd file, open_untrusted_file(path, O_CREAT | O_TRUNC | O_WRONLY));
  return pwrite_all(file, as_bytes(content), 0);
}

struct flock whole_file_lock(short type) {
  struct flock lock{};
  lock.l_type = type;
  lock.l_whence = SEEK_SET;
  return lock;
}

// Writes this process's pid without allocating. On failure, returns false with errno set.
bool write_own_pid(int file) {
  char text[24];
  char* begin = text + sizeof(text);
  *--begin = '\n';
  for (pid_t remaining = getpid(); remaining > 0; remaining /= 10) *--begin = static_cast<char>('0' + remaining % 10);
  const auto size = static_cast<size_t>(text + sizeof(text) - begin);
  return ftruncate(file, 0) == 0 && write(file, begin, size) == static_cast<ssize_t>(size);
}

// Locks and writes the pid file between fork and exec. The descriptor and the lock survive the exec. Retries because a
// process that removes a stale file locks it briefly, and may unlink it after it was opened here. On failure, returns
// false with errno set, to EEXIST if another daemon holds the file.
bool lock_pid_file(const char* path) {
  constexpr int kAttempts = 200;
  constexpr timespec kRetryDelay{0, 5'000'000};
  int error = EEXIST;
  for (int attempt = 0; attempt < kAttempts; ++attempt) {
    const int file = open_untrusted(AT_FDCWD, path, O_RDWR | O_CREAT, 0600);
    if (file < 0 && errno == ENOENT) {  // A stale file was removed while it was being checked.
      error = ENOENT;
      continue;
    }
    if (file < 0) {
      if (errno == EAGAIN) errno = EEXIST;  // Other processes keep replacing the file.
      return false;
    }
    struct flock lock = whole_file_lock(F_WRLCK);
    struct stat opened{};
    struct stat current{};
    if (fcntl(file, F_SETLK, &lock) == 0) {
      if (fstat(file, &opened) == 0 && stat(path, &current) == 0 && opened.st_ino == current.st_ino)
        return write_own_pid(file);
    } else {
      error = errno == EACCES || errno == EAGAIN ? EEXIST : errno;
      lock = whole_file_lock(F_WRLCK);
      if (fcntl(file, F_GETLK, &lock) == 0 && lock.l_type == F_WRLCK) {
        errno = EEXIST;
        return false;
      }
    }
    close(file);
    nanosleep(&kRetryDelay, nullptr);
  }
  errno = error;
  return false;
}

// Returns the process that holds the lock on a pid file. A daemon holds it from before its exec.
std::optional<pid_t> lock_owner_pid(const fs::path& pid_file) {
  const Result<Fd> file = open_untrusted_file(pid_file, O_RDONLY);
  if (!file) return std::nullopt;
  struct flock lock = whole_file_lock(F_WRLCK);
  // A read lock belongs to a process that is removing a stale file.
  if (fcntl(file->get(), F_GETLK, &lock) != 0 || lock.l_type != F_WRLCK) return std::nullopt;
  return lock.l_pid > 1 ? std::optional(lock.l_pid) : std::nullopt;
}

// Returns whether the owner of the pid file's directory is this process's user or root, or runs process `pid`. That
// owner can write any pid into the file, and must not be able to make this process signal another user's process.
bool directory_owner_may_signal(const fs::path& pid_file, pid_t pid) {
  struct stat directory{};
  if (::stat((pid_file.parent_path() / ".").c_str(), &directory) != 0) return false;
  if (directory.st_uid == ::geteuid() || directory.st_uid == 0) return true;
  const Result<std::string> status = read_text_file(fmt::format("/proc/{}/status", pid));
  return status && status->contains(fmt::format("\nUid:\t{}\t", directory.st_uid));
}

// Returns true if `pid` holds the lock on the pid file and runs in that file's directory. This recognizes a starting
// compute_ctl, which still runs as root for a moment after it has given its directory to PostgreSQL's user.
bool holds_lock_in_directory(const fs::path& pid_file, pid_t pid) {
  std::error_code error;
  return lock_owner_pid(pid_file) == pid &&
         fs::equivalent(fmt::format("/proc/{}/cwd", pid), pid_file.parent_path(), error);
}

// Returns true if FILE.identity shows that `pid` is still the daemon and not a reused pid. This is needed for a daemon
// that holds no lock on its pid file, because adopt_daemon() wrote the file.
bool matches_identity_file(const fs::path& pid_file, pid_t pid, const ProcessStat& stat) {
  const Result<std::string> identity = read_untrusted_file(identity_file(pid_file), kPidFileBytesMax);
  return identity && *identity == describe_identity(pid, stat.start_ticks) && directory_owner_may_signal(pid_file, pid);
}

// Removes the pid file of a process that has exited, unless a new process has taken it in the meantime.
void remove_pid_file(const fs::path& pid_file) {
  const Result<Fd> file = open_untrusted_file(pid_file, O_RDONLY);
  if (!file) return;
  struct flock lock = whole_file_lock(F_RDLCK);
  struct stat opened{};
  struct stat current{};
  if (fcntl(file->get(), F_SETLK, &lock) != 0) return;
  if (fstat(file->get(), &opened) != 0 || stat(pid_file.c_str(), &current) != 0 || opened.st_ino != current.st_ino)
    return;
  ::unlink(identity_file(pid_file).c_str());
  ::unlink(pid_file.c_str());
}

}  // namespace

Result<pid_t> spawn_daemon(const std::vector<std::string>& argv, const DaemonFiles& files, const Fd& input, Fd* ready,
                           const std::function<bool()>& before_exec) {
  HELIUM_ASSIGN(const Fd log, open_untrusted_file(files.log_file, O_CREAT | O_WRONLY | O_APPEND));
  Fd ready_write_end;
  if (int ends[2]; ready != nullptr && pipe2(ends, O_CLOEXEC) == 0) {
    *ready = Fd(ends[0]);
    ready_write_end = Fd(ends[1]);
  }
  hit_cli_failpoint();
  const Result<pid_t> pid = spawn({
      .argv = argv,
      .environment = daemon_environment(argv[0], files, ready_write_end),
      .working_dir = files.dir.string(),
      .stdin_fd = input ? input.get() : kDevNull,
      .stdout_fd = log.get(),
      .stderr_fd = log.get(),
      .inherited_fds = ready_write_end ? std::vector{ready_write_end.get()} : std::vector<int>(),
      // The daemon must not inherit descriptors, or a pipe of the caller's shell would never reach EOF. The descriptors
      // close only at exec, so the child shares the parent's file locks until it has written its pid file.
      // Even if the parent dies, the next command that takes those locks therefore finds this daemon.
      .close_other_fds = true,
      .new_session = true,
      .unblock_signals = true,
      .default_sigpipe = true,
      .before_exec = [&] { return lock_pid_file(files.pid_file.c_str()) && (!before_exec || before_exec()); },
      .after_fork = hit_cli_failpoint,
  });
  if (!pid && pid.error().code == ErrorCode::kExists) {
    return fail(ErrorCode::kExists, fmt::format("pid file '{}' is locked by another process", files.pid_file.string()),
                "Another command is starting or stopping this daemon. Try again.");
  }
  if (!pid) return pid;
  const MutexLock lock(spawned_mutex);
  return spawned_pids.emplace_back(*pid);
}

void reap_daemons() {
  const MutexLock lock(spawned_mutex);
  std::erase_if(spawned_pids, [](pid_t pid) { return waitpid(pid, nullptr, WNOHANG) != 0; });
}

Result<ProgramResult> run_program(const std::vector<std::string>& argv, std::string_view input) {
  return run_with_options({.argv = argv}, input);
}

Result<ProgramResult> run_with_options(SpawnOptions options, std::string_view input) {
  int ends[2];
  if (pipe2(ends, O_CLOEXEC) != 0) return fail_errno("could not create a pipe", errno);
  const Fd error_in(ends[0]);
  Fd error_out(ends[1]);
  // Use memory files for stdin and stdout. The data is small, and pipes could deadlock.
  const Fd stdin_file(memfd_create("input", MFD_CLOEXEC)), stdout_file(memfd_create("output", MFD_CLOEXEC));
  if (!stdin_file || !stdout_file) return fail_errno("could not create an in-memory file", errno);
  HELIUM_TRY(pwrite_all(stdin_file, as_bytes(input), 0));
  options.stdin_fd = stdin_file.get();
  options.stdout_fd = stdout_file.get();
  options.stderr_fd = error_out.get();
  options.close_other_fds = true;
  HELIUM_ASSIGN(const pid_t pid, spawn(options));
  error_out.reset();
  ProgramResult result;
  char buffer[4096];
  constexpr size_t kStderrBytesMax = 64 << 10;  // A tenant may control how much the program writes.
  for (ssize_t n; (n = ::read(error_in.get(), buffer, sizeof(buffer))) > 0;) {
    if (result.error.size() < kStderrBytesMax) result.error.append(buffer, static_cast<size_t>(n));
  }
  int status = 0;
  while (waitpid(pid, &status, 0) < 0 && errno == EINTR) {
  }
  result.status = WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
  if (result.status == 127)
    return fail(ErrorCode::kIo, fmt::format("could not run '{}': exit status 127", options.argv[0]));
  result.output.resize(static_cast<size_t>(lseek(stdout_file.get(), 0, SEEK_END)));
  HELIUM_TRY(pread_exact(stdout_file, std::as_writable_bytes(std::span(result.output)), 0));
  return result;
}

Status adopt_daemon(pid_t pid, const DaemonFiles& files) {
  const std::optional<ProcessStat> stat = read_stat(pid);
  if (!stat) return {};  // The process has already exited.
  // Write the identity file (the process's start time and the boot id) first. The daemon holds no lock on the new pid
  // file, and such a pid file is trusted only together with an identity file.
  HELIUM_TRY(write_small_file(identity_file(files.pid_file), describe_identity(pid, stat->start_ticks)));
  return write_small_file(files.pid_file, fmt::format("{}\n", pid));
}

std::optional<pid_t> running_pid(const fs::path& pid_file) {
  const auto deadline = std::chrono::steady_clock::now() + kExitTimeout;
  while (true) {
    const std::optional<pid_t> lock_owner = lock_owner_pid(pid_file);
    const std::optional<pid_t> pid = lock_owner ? lock_owner : read_pid(pid_file);
    if (!pid) return std::nullopt;
    const std::optional<ProcessStat> stat = read_stat(*pid);
    if (!stat || stat->has_ended()) return std::nullopt;
    const bool is_identified = lock_owner || matches_identity_file(pid_file, *pid, *stat);
    // A process that exits loses its lock before it has closed its sockets, so wait for it even if it holds no lock.
    const bool is_dying = stat->is_exiting() || is_being_killed(*pid);
    if (!is_dying || std::chrono::steady_clock::now() >= deadline) return is_identified ? pid : std::nullopt;
    std::this_thread::sleep_for(std::chrono::milliseconds(1));
  }
}

bool has_exited(pid_t pid) {
  if (waitpid(pid, nullptr, WNOHANG) == pid) return true;
  const std::optional<ProcessStat> stat = read_stat(pid);
  return !stat || stat->has_ended();
}

bool signal_daemon(const fs::path& pid_file, int signal) {
  const std::optional<pid_t> candidate = running_pid(pid_file);
  if (!candidate) return false;
  // Open a pidfd first and then verify the process, so that the pid cannot be reused between the check and the signal.
  const Fd handle(static_cast<int>(syscall(SYS_pidfd_open, *candidate, 0)));
  if (running_pid(pid_file) != candidate) return false;
  if (!holds_lock_in_directory(pid_file, *candidate) && !directory_owner_may_signal(pid_file, *candidate)) return false;
  if (handle) return syscall(SYS_pidfd_send_signal, handle.get(), signal, nullptr, 0) == 0;
  return kill(*candidate, signal) == 0;
}

bool wait_until_stopped(const fs::path& pid_file, Timeout timeout, const std::string& name) {
  check_may_block("waited for a process to exit");
  const auto begin = std::chrono::steady_clock::now();
  const auto deadline = begin + timeout;
  bool has_printed = name.empty();
  constexpr Backoff kBackoff{Timeout(1), Timeout(20)};
  Timeout delay = kBackoff.first;
  // Wait only for the current process, not for a new one with the same pid file, which a connecting client may cause to
  // start immediately.
  for (const std::optional<pid_t> pid = running_pid(pid_file); pid && running_pid(pid_file) == pid;) {
    if (has_exited(*pid)) break;  // This also reaps it if it is a child of this process.
    const auto now = std::chrono::steady_clock::now();
    if (now >= deadline) return false;
    if (!has_printed && now >= begin + std::chrono::seconds(1)) {
      print_progress("Waiting for {} (pid: {}) to exit ...", name, *pid);
      has_printed = true;
    }
    std::this_thread::sleep_for(delay);
    delay = kBackoff.next(delay);
  }
  remove_pid_file(pid_file);
  return true;
}

uintmax_t log_offset_of_running_daemon(const DaemonFiles& files) {
  struct stat log{};
  struct stat pid_file{};  // It was written just before the daemon's program began.
  if (::lstat(files.log_file.c_str(), &log) != 0 || ::lstat(files.pid_file.c_str(), &pid_file) != 0) return 0;
  const auto written = [](const struct stat& file) { return std::pair(file.st_mtim.tv_sec, file.st_mtim.tv_nsec); };
  return written(log) < written(pid_file) ? static_cast<uintmax_t>(log.st_size) : 0;
}

std::string log_tail(const fs::path& log_file, uintmax_t from, size_t lines) {
  constexpr size_t kBytesMax = 64 * 1024;
  const Result<Fd> log = open_untrusted_file(log_file, O_RDONLY);
  struct stat status{};
  if (!log || ::fstat(log->get(), &status) != 0) return "";
  if (static_cast<uintmax_t>(status.st_size) < from) from = 0;  // The log was rotated in the meantime.
  std::string text = read_file_tail(*log, kBytesMax, from);
  // Replace control characters, because the text is printed on the operator's terminal.
  std::ranges::replace_if(text, [](unsigned char c) { return c < ' ' && c != '\t' && c != '\n'; }, '?');
  std::istringstream file(text);
  std::vector<std::string> all;
  for (std::string line; std::getline(file, line);) all.push_back(std::move(line));
  std::string tail;
  for (size_t i = all.size() > lines ? all.size() - lines : 0; i < all.size(); ++i) tail += "  " + all[i] + "\n";
  return tail;
}

}  // namespace helium::process
