#include "cli/projects/foreground_command.h"

#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <csignal>
#include <cstdlib>
#include <tuple>

#include "common/process/spawn.h"

namespace helium::cli {
namespace {

constexpr int kForwardedSignals[] = {SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2};

std::atomic<pid_t> foreground_pid = 0;     // It is 0 before the command starts, and -1 after it has ended.
std::atomic<int> signal_before_start = 0;  // The first one.

// The notice repeats the number, because a signal handler must not format text.
constexpr unsigned kCleanupSeconds = 10;
constexpr std::string_view kCleanupNotice = "Stopping. This takes up to 10 seconds.\n";

// Ends a wait for a server that does not respond. It is called in a signal handler.
void limit_cleanup() {
  std::signal(SIGALRM, [](int) { exit_if_signaled_before_command(); });
  ::alarm(kCleanupSeconds);
  std::ignore = ::write(STDERR_FILENO, kCleanupNotice.data(), kCleanupNotice.size());
}

void forward_to_foreground(int number, siginfo_t* info, void*) {
  const int saved_errno = errno;
  // A terminal signals the whole process group, except that only the leader of the session gets the hangup.
  const bool has_reached_command = info->si_code == SI_KERNEL && (number != SIGHUP || ::getsid(0) != ::getpid());
  const pid_t pid = foreground_pid;
  int none = 0;
  const bool is_first_before_start = pid == 0 && signal_before_start.compare_exchange_strong(none, number);
  if (is_first_before_start) limit_cleanup();
  if (pid > 0 && !has_reached_command && info->si_pid != pid) ::kill(pid, number);
  // Supervisors often send a signal twice, which must not interrupt the caller's cleanup. Another Ctrl-C does.
  if (pid <= 0 && !is_first_before_start && number == SIGINT && has_reached_command) {
    std::signal(number, SIG_DFL);
    std::raise(number);
  }
  errno = saved_errno;
}

std::vector<std::string> add_inherited_variables(const std::vector<std::string>& variables) {
  std::vector<std::string> all = variables;
  for (char** each = environ; *each != nullptr; ++each) {
    const std::string_view entry = *each, prefix = entry.substr(0, entry.find('=') + 1);
    if (std::ranges::none_of(variables, [&](const std::string& own) { return own.starts_with(prefix); }))
      all.emplace_back(entry);
  }
  return all;
}

}  // namespace

void catch_signals_for_command() {
  for (const int number : kForwardedSignals) {
    struct sigaction action{};
    ::sigaction(number, nullptr, &action);
    if (action.sa_handler == SIG_IGN) continue;  // The command must inherit this, for example from nohup.
    action.sa_sigaction = forward_to_foreground;
    action.sa_flags = SA_SIGINFO | SA_RESTART;
    ::sigaction(number, &action, nullptr);
  }
}

Result<int> run_in_foreground(const std::vector<std::string>& words, const std::vector<std::string>& variables) {
  if (signal_before_start != 0) return fail(ErrorCode::kCanceled, "a signal arrived before the command started");
  process::SpawnOptions options;
  // env searches PATH, and has the shell's exit statuses for a command that cannot run.
  options.argv = {"/usr/bin/env", "--"};
  options.argv.insert(options.argv.end(), words.begin(), words.end());
  options.environment = add_inherited_variables(variables);
  options.die_with_parent = options.default_sigpipe = true;
  options.before_exec = [] {
    ::umask(inherited_umask);
    return true;
  };
  std::signal(SIGCHLD, SIG_DFL);  // If it were ignored, the kernel would discard the status.
  HELIUM_ASSIGN(const pid_t pid, process::spawn(options));
  foreground_pid = pid;
  if (signal_before_start != 0) ::kill(pid, signal_before_start);
  // The process is reaped only after the forwarding has ended, so that no other process can have its pid by then.
  siginfo_t ended{};
  while (::waitid(P_PID, static_cast<id_t>(pid), &ended, WEXITED | WNOWAIT) != 0 && errno == EINTR) {
  }
  foreground_pid = -1;
  int status = 0;
  if (::waitpid(pid, &status, 0) != pid) return fail_errno("could not wait for the command", errno);
  return status;
}

void exit_if_signaled_before_command() {
  if (foreground_pid == 0 && signal_before_start != 0) exit_with_wait_status(W_EXITCODE(0, signal_before_start));
}

void exit_with_wait_status(int wait_status) {
  if (WIFEXITED(wait_status)) std::_Exit(WEXITSTATUS(wait_status));
  const int number = WTERMSIG(wait_status);
  ::prctl(PR_SET_DUMPABLE, 0);  // A core file of this process could replace that of the command.
  std::signal(number, SIG_DFL);
  std::raise(number);
  std::_Exit(128 + number);  // The first process of a container cannot signal itself.
}

}  // namespace helium::cli
