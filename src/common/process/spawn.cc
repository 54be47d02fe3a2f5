#include "common/process/spawn.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <grp.h>
#include <linux/close_range.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>

#include "common/base/check.h"
#include "common/io/fd.h"
#include "common/base/threads/blocking_check.h"

namespace helium::process {
namespace {

// Everything that the child needs. It is prepared before the fork, because the child must not allocate.
struct ChildPlan {
  const SpawnOptions& options;
  char* const* argv;
  char* const* environment;
  pid_t parent;
  int report_fd;  // The pipe for a ChildFailure, or -1 if the child reports on its stderr.
};

struct ChildFailure {
  // The step that failed. It must be a string literal, so that the pointer is also valid in the parent process.
  const char* step;
  int error;  // An errno value.
};

std::vector<char*> c_strings(const std::vector<std::string>& strings) {
  std::vector<char*> pointers;
  for (const std::string& each : strings) pointers.push_back(const_cast<char*>(each.c_str()));
  pointers.push_back(nullptr);
  return pointers;
}

// ---- The child. After vfork it shares the parent's memory, so this code only makes system calls.

[[noreturn]] void fail_in_child(const ChildPlan& plan, const char* step) {
  const ChildFailure failure{step, errno};
  if (plan.report_fd >= 0) {
    [[maybe_unused]] const ssize_t written = ::write(plan.report_fd, &failure, sizeof(failure));
    ::_exit(kExecFailedStatus);
  }
  const char* reason = ::strerrordesc_np(failure.error);
  const char* const parts[] = {plan.options.failure_prefix->c_str(),
                               "could not run '",
                               plan.argv[0],
                               "': ",
                               step,
                               reason != nullptr ? reason : "unknown error",
                               "\n"};
  for (const char* part : parts) {
    if (::write(STDERR_FILENO, part, std::strlen(part)) < 0) break;
  }
  ::_exit(kExecFailedStatus);
}

void set_parent_death_signal(pid_t parent) {
  ::prctl(PR_SET_PDEATHSIG, SIGKILL);
  // Exit if the parent died before prctl() took effect, because the kernel then sends no SIGKILL.
  if (::getppid() != parent) ::_exit(kExecFailedStatus);
}

bool redirect(int source, int stream) {
  if (source == kInherit) return true;
  if (source == kDevNull) source = ::open("/dev/null", (stream == STDIN_FILENO ? O_RDONLY : O_WRONLY) | O_CLOEXEC);
  if (source < 0) return false;
  // dup2() does not clear close-on-exec if the descriptor already has the target number.
  return (source == stream ? ::fcntl(stream, F_SETFD, 0) : ::dup2(source, stream)) >= 0;
}

bool switch_user(const UserIds& user) {
  return ::setgroups(user.supplementary_groups.size(), user.supplementary_groups.data()) == 0 &&
         ::setgid(user.gid) == 0 && ::setuid(user.uid) == 0;
}

[[noreturn, gnu::noinline]] void run_child(const ChildPlan& plan) {
  const SpawnOptions& options = plan.options;
  if (options.die_with_parent) set_parent_death_signal(plan.parent);
  if (options.new_session) ::setsid();
  if (options.default_sigpipe) ::signal(SIGPIPE, SIG_DFL);
  if (options.unblock_signals) {
    for (const int number : {SIGINT, SIGQUIT}) ::signal(number, SIG_DFL);
    sigset_t none;
    sigemptyset(&none);
    ::sigprocmask(SIG_SETMASK, &none, nullptr);
  }
  if (!redirect(options.stdin_fd, STDIN_FILENO) || !redirect(options.stdout_fd, STDOUT_FILENO) ||
      !redirect(options.stderr_fd, STDERR_FILENO))
    fail_in_child(plan, "redirect the standard streams: ");
  if (options.close_other_fds) ::syscall(SYS_close_range, 3U, ~0U, CLOSE_RANGE_CLOEXEC);
  for (const int fd : options.inherited_fds) ::fcntl(fd, F_SETFD, 0);
  if (options.before_exec && !options.before_exec()) fail_in_child(plan, "prepare the process: ");
  if (!options.working_dir.empty() && ::chdir(options.working_dir.c_str()) != 0)
    fail_in_child(plan, "change the working directory: ");
  if (options.user) {
    if (!switch_user(*options.user)) fail_in_child(plan, "change the user: ");
    // Changing the user clears the parent-death signal (PR_SET_PDEATHSIG), so set it again.
    if (options.die_with_parent) set_parent_death_signal(plan.parent);
  }
  ::execve(plan.argv[0], plan.argv, plan.environment);
  fail_in_child(plan, "");
}

// ---- The parent

// Forks the child process. This is a separate function that is never inlined, because vfork() returns twice on the same
// stack and could corrupt the caller's local variables.
[[gnu::noinline]] pid_t start_child(const ChildPlan& plan) {
  const pid_t pid = plan.options.use_vfork ? ::vfork() : ::fork();
  if (pid == 0) run_child(plan);
  return pid;
}

// Waits until the exec closes the pipe, or the child reports a failure through it.
Status wait_for_exec(pid_t pid, const Fd& report, const std::string& program) {
  ChildFailure failure{};
  ssize_t size = 0;
  do {
    size = ::read(report.get(), &failure, sizeof(failure));
  } while (size < 0 && errno == EINTR);
  if (size != sizeof(failure)) return {};
  while (::waitpid(pid, nullptr, 0) < 0 && errno == EINTR) {
  }
  return fail(failure.error == EEXIST ? ErrorCode::kExists : ErrorCode::kIo,
              fmt::format("could not run '{}': {}{}", program, failure.step, std::strerror(failure.error)));
}

}  // namespace

UserIds user_ids_with_groups(const RunAs& user) {
  std::vector<gid_t> groups(1);
  int count = 1;
  while (::getgrouplist(user.name.c_str(), user.gid, groups.data(), &count) < 0) groups.resize(count);
  groups.resize(count);
  return {user.uid, user.gid, std::move(groups)};
}

Result<pid_t> spawn(const SpawnOptions& options) {
  check_may_block("started a child process");
  CHECK(!options.argv.empty());
  CHECK(!options.use_vfork || (!options.user && !options.before_exec));
  const std::vector<char*> argv = c_strings(options.argv);
  const std::vector<char*> environment = options.environment ? c_strings(*options.environment) : std::vector<char*>();
  int ends[2] = {-1, -1};
  if (!options.failure_prefix && ::pipe2(ends, O_CLOEXEC) != 0) return fail_errno("could not create a pipe", errno);
  const Fd report_read_end(ends[0]);
  Fd report_write_end(ends[1]);

  const pid_t pid = start_child(
      {options, argv.data(), options.environment ? environment.data() : environ, ::getpid(), report_write_end.get()});
  if (pid < 0) {
    const int error = errno;
    return fail_errno(fmt::format("could not create a process for '{}'", options.argv[0]), error);
  }
  if (options.after_fork) options.after_fork();
  report_write_end.reset();
  if (report_read_end) HELIUM_TRY(wait_for_exec(pid, report_read_end, options.argv[0]));
  return pid;
}

}  // namespace helium::process
