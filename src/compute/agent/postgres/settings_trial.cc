#include "compute/agent/postgres/settings_trial.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <poll.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <chrono>
#include <cstring>
#include <filesystem>
#include <optional>
#include <sstream>
#include <string_view>
#include <vector>

#include "common/process/spawn.h"
#include "compute/agent/postgres/data_directory.h"
#include "compute/agent/postgres/postgres_process.h"
#include "common/io/durable_file.h"
#include "common/io/fd.h"
#include "common/io/privileges.h"
#include "common/io/untrusted_file.h"

namespace helium::agent {
namespace {

constexpr const char* kTrialDir = "settings_trial";
constexpr size_t kTrialOutputMax = 64 * 1024;
constexpr std::chrono::seconds kTrialTimeout{60};
constexpr int kTrialPollMilliseconds = 2;
constexpr int kTrialEndSeconds = 10;

// Strips the log line prefix. For example, "2026-11-22 14:48:51.669 GMT [23921] FATAL:  could not load …" becomes
// "FATAL:  could not load …".
std::string_view without_prefix(std::string_view line) {
  const size_t end = line.find("] ");
  return end == std::string_view::npos ? line : line.substr(end + 2);
}

// Extracts from PostgreSQL's output why it did not start: the fatal messages, or else the messages about the
// configuration, or else the lines that have no level.
std::string extract_errors(const std::string& output) {
  std::string fatal, logged, without_level;
  const auto add = [](std::string& text, std::string_view line) {
    text += fmt::format("{}{}", text.empty() ? "" : "; ", line);
  };
  std::istringstream lines(output);
  bool follows_fatal = false;  // HINT and DETAIL belong to the message before them
  for (std::string raw; std::getline(lines, raw);) {
    const std::string_view line = without_prefix(raw);
    const size_t colon = line.find(":  ");
    if (line.empty()) continue;
    if (colon == std::string_view::npos) {
      add(without_level, line);
      continue;
    }
    const std::string_view level = line.substr(0, colon);
    std::string_view message = line.substr(colon + 3);
    message = message.substr(0, message.find(" in file \""));
    if (level == "FATAL" || level == "PANIC" || level == "ERROR") {
      follows_fatal = message.find("contains errors") == std::string_view::npos;
      if (follows_fatal) add(fatal, message);
    } else if (level == "DETAIL" || level == "HINT") {
      if (follows_fatal) add(fatal, message);
    } else if (level == "LOG" || level == "WARNING") {
      follows_fatal = false;
      if (message != "database system is shut down") add(logged, message);
    }
  }
  if (!fatal.empty()) return fatal;
  if (!logged.empty()) return logged;
  if (!without_level.empty()) return without_level;
  return output.empty() ? "PostgreSQL exited without a message" : output.substr(0, output.find('\n'));
}

struct Trial {
  bool would_run = false;
  std::string output;
};

// Stops the server with SIGQUIT, because SIGKILL would leak its shared memory.
void stop_trial(pid_t pid) {
  ::kill(pid, SIGQUIT);
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(kTrialEndSeconds);
  while (::waitpid(pid, nullptr, WNOHANG) == 0 && std::chrono::steady_clock::now() < deadline) ::poll(nullptr, 0, 1);
}

// Waits until the server exits, or until its lock file shows that it is starting up.
Result<Trial> watch_trial(pid_t pid, const Fd& from_child) {
  Trial trial;
  const auto deadline = std::chrono::steady_clock::now() + kTrialTimeout;
  const auto read_some = [&] {
    char buffer[4096];
    for (ssize_t n; (n = ::read(from_child.get(), buffer, sizeof(buffer))) > 0;) {
      if (trial.output.size() < kTrialOutputMax) trial.output.append(buffer, static_cast<size_t>(n));
    }
  };
  while (true) {
    const pid_t ended = ::waitpid(pid, nullptr, WNOHANG);
    read_some();
    if (ended == pid) {
      // The server may have passed all checks of its settings and exited before a poll saw its lock file. It then
      // failed only because the trial directory's control file names no checkpoint, which counts as success.
      trial.would_run = trial.output.contains("FATAL:  control file contains invalid checkpoint location");
      return trial;
    }
    if (const auto lock_file = read_untrusted_file(std::filesystem::path(kTrialDir) / "postmaster.pid", 64 << 10);
        lock_file && !postmaster_status(*lock_file).empty()) {
      trial.would_run = true;
      stop_trial(pid);
      return trial;
    }
    if (std::chrono::steady_clock::now() > deadline) {
      return fail(ErrorCode::kTimeout, fmt::format("PostgreSQL did not start within {} s with the endpoint's "
                                                   "settings: {}",
                                                   kTrialTimeout.count(), extract_errors(trial.output)));
    }
    pollfd wait{from_child.get(), POLLIN, 0};
    ::poll(&wait, 1, kTrialPollMilliseconds);
  }
}

Result<Trial> run_trial(std::vector<std::string> arguments, const std::optional<RunAs>& user, const Fd& dir,
                        const Fd& library) {
  int ends[2];
  if (::pipe2(ends, O_CLOEXEC) != 0) return fail_errno("make a pipe", errno);
  const Fd from_child(ends[0]);
  Fd to_parent(ends[1]);
  ::fcntl(from_child.get(), F_SETFL, O_NONBLOCK);

  const process::SpawnOptions options{
      .argv = std::move(arguments),
      .stdout_fd = process::kDevNull,
      .stderr_fd = to_parent.get(),
      .inherited_fds = {dir.get()},
      .user = user ? std::optional(process::user_ids_with_groups(*user)) : std::nullopt,
      // A failure to launch postgres is printed with this prefix, so that it is parsed like an error from PostgreSQL.
      .failure_prefix = "FATAL:  ",
  };
  HELIUM_ASSIGN(const pid_t pid, spawn_with_hooks(options, library.get()));

  to_parent.reset();
  Result<Trial> trial = watch_trial(pid, from_child);
  if (!kill_and_reap_descendants(kTrialEndSeconds))
    return fail(ErrorCode::kTimeout, "could not stop the PostgreSQL that tested the "
                                     "settings");
  return trial;
}

}  // namespace

Status try_settings(const std::string& postgres_program, const Fd& library, const SettingsInput& input) {
  HELIUM_ASSIGN(const PgSettings settings, make_settings(input));
  std::error_code ignored;
  std::filesystem::remove_all(kTrialDir, ignored);
  if (const Status written = write_trial_directory(kTrialDir, settings, input.pg_version); !written) {
    std::filesystem::remove_all(kTrialDir, ignored);
    return written;
  }
  HELIUM_ASSIGN(const std::optional<RunAs> user, choose_postgres_user());
  if (user) HELIUM_TRY(chown_tree(kTrialDir, *user));
  HELIUM_ASSIGN(const Fd dir, open_file(kTrialDir, O_RDONLY | O_DIRECTORY));
  // The directory is passed as a descriptor, because PostgreSQL's user may have no access to its parents.
  std::vector<std::string> arguments{postgres_program, "-D", fmt::format("/proc/self/fd/{}", dir.get())};
  arguments.insert(arguments.end(), settings.command_line.begin(), settings.command_line.end());
  // Allow no connections, and send the log to stderr in a known format, whatever the endpoint's log settings are.
  for (const char* each :
       {"listen_addresses=", "unix_socket_directories=.", "log_destination=stderr", "log_line_prefix=[%p] "}) {
    arguments.insert(arguments.end(), {"-c", each});
  }
  const Result<Trial> trial = run_trial(std::move(arguments), user, dir, library);
  std::filesystem::remove_all(kTrialDir, ignored);
  if (!trial) return fail(trial.error());
  if (trial->would_run) return {};
  return fail(ErrorCode::kInvalid,
              fmt::format("PostgreSQL refuses the endpoint's settings: {}", extract_errors(trial->output)));
}

}  // namespace helium::agent
