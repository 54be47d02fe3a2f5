#include "compute/transfer/single_user.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <signal.h>
#include <sys/wait.h>

#include <algorithm>
#include <thread>

#include "common/process/spawn.h"
#include "compute/agent/postgres/log_tail.h"
#include "compute/agent/postgres/postgres_process.h"
#include "common/io/durable_file.h"

namespace helium::transfer {
namespace {

constexpr const char* kSingleUserLog = "postgres.log";

// Starts postgres. The data directory is passed through a file descriptor, as for a compute, because this user may
// lack access to its parent directories.
Result<pid_t> spawn_single_user(const std::string& postgres, const std::string& database, const Fd& script, const Fd& log) {
  HELIUM_ASSIGN(const Fd pgdata, open_file(".", O_RDONLY | O_DIRECTORY));
  return process::spawn({
      .argv = {postgres, "--single", "-j", "-D", fmt::format("/proc/self/fd/{}", pgdata.get()), "--", database},
      .environment = compute::clean_environment(),
      .working_dir = "/",
      .stdin_fd = script.get(),
      .stdout_fd = process::kDevNull,
      .stderr_fd = log.get(),
      .inherited_fds = {pgdata.get()},
      .new_session = true,  // Detach from the terminal, which may belong to root.
      .die_with_parent = true,
      .failure_prefix = "",
  });
}

Result<int> wait_and_tell(pid_t child) {
  constexpr int kLooksPerSecond = 100;
  for (int looks = 1;; ++looks) {
    int status = 0;
    const pid_t ended = ::waitpid(child, &status, WNOHANG);
    if (ended < 0) return fail_errno("wait for postgres", errno);
    if (ended == child) return status;
    std::this_thread::sleep_for(std::chrono::milliseconds(1000 / kLooksPerSecond));
    if (looks % (10 * kLooksPerSecond) == 0) fmt::print(stderr, "PostgreSQL is still running after {} s ...\n", looks / kLooksPerSecond);
  }
}

// Returns PostgreSQL's last error as one line. The hint is omitted, because it would refer to the copy.
std::string last_complaint(int status) {
  std::string text = compute::last_lines(kSingleUserLog, 30);
  if (const size_t at = std::min(text.find("FATAL:"), text.find("PANIC:")); at != text.npos) text.erase(0, at);
  text = text.substr(0, std::min(text.find("\nHINT:"), text.find("\nCONTEXT:")));
  while (text.ends_with('\n')) text.pop_back();
  std::ranges::replace(text, '\n', ' ');
  return text.empty() && WIFSIGNALED(status) ? fmt::format("signal {}", WTERMSIG(status)) : text;
}

}  // namespace

Status run_single_user(const std::filesystem::path& postgres, const std::string& database, const std::string& script) {
  HELIUM_ASSIGN(const Fd input, open_file("script.sql", O_CREAT | O_TRUNC | O_RDWR, 0600));
  HELIUM_TRY(pwrite_all(input, as_bytes(script), 0));
  HELIUM_ASSIGN(const Fd log, open_file(kSingleUserLog, O_CREAT | O_TRUNC | O_WRONLY, 0600));
  HELIUM_ASSIGN(const pid_t child, spawn_single_user(postgres.string(), database, input, log));
  HELIUM_ASSIGN(const int status, wait_and_tell(child));
  if (status == 0) return {};
  const std::string complaint = last_complaint(status);
  const bool is_absent = complaint.contains(fmt::format("database \"{}\" does not exist", database));
  return fail(is_absent ? ErrorCode::kNotFound : ErrorCode::kInvalid,
              fmt::format("PostgreSQL failed on a copy of the source ({})", complaint),
              "Import a cluster that can start on this machine. Its locales must be installed, and all its WAL must "
              "be in pg_wal.");
}

}  // namespace helium::transfer
