#include "compute/transfer/single_user.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <signal.h>
#include <sys/wait.h>

#include <algorithm>
#include <charconv>
#include <sstream>
#include <thread>

#include "compute/agent/postgres/log_tail.h"
#include "common/io/durable_file.h"
#include "common/base/output.h"

namespace helium::transfer {
namespace {

constexpr const char* kSingleUserLog = "postgres.log";

// Starts postgres. The data directory is passed through a file descriptor, as for a compute, because this user may
// lack access to its parent directories.
Result<pid_t> spawn_single_user(const PostgresLauncher& postgres, const std::string& database, const Fd& script,
                                const Fd& log) {
  HELIUM_ASSIGN(const Fd pgdata, open_file(".", O_RDONLY | O_DIRECTORY));
  return postgres.spawn({
      .argv = {"postgres", "--single", "-j", "-D", fmt::format("/proc/self/fd/{}", pgdata.get()), "--", database},
      .stdin_fd = script.get(),
      .stdout_fd = process::kDevNull,
      .stderr_fd = log.get(),
      .inherited_fds = {pgdata.get()},
      .failure_prefix = "",
  });
}

Result<int> wait_with_progress(pid_t child) {
  constexpr int kPollsPerSecond = 100;
  for (int polls = 1;; ++polls) {
    int status = 0;
    const pid_t ended = ::waitpid(child, &status, WNOHANG);
    if (ended < 0) return fail_errno("wait for postgres", errno);
    if (ended == child) return status;
    std::this_thread::sleep_for(std::chrono::milliseconds(1000 / kPollsPerSecond));
    if (polls % (10 * kPollsPerSecond) == 0)
      print_to(stderr, "PostgreSQL is still running after {} s ...\n", polls / kPollsPerSecond);
  }
}

// Returns the last error in PostgreSQL's log as one line. The HINT is omitted, because it would refer to the import's
// temporary data directory instead of the user's.
std::string last_postgres_error(int status) {
  std::string text = agent::last_lines(kSingleUserLog, 30);
  if (const size_t at = std::min(text.find("FATAL:"), text.find("PANIC:")); at != text.npos) text.erase(0, at);
  text = text.substr(0, std::min(text.find("\nHINT:"), text.find("\nCONTEXT:")));
  while (text.ends_with('\n')) text.pop_back();
  std::ranges::replace(text, '\n', ' ');
  return text.empty() && WIFSIGNALED(status) ? fmt::format("signal {}", WTERMSIG(status)) : text;
}

std::string from_hex(std::string_view digits) {
  std::string bytes;
  for (size_t at = 0; at + 2 <= digits.size(); at += 2) {
    unsigned char byte = 0;
    std::from_chars(digits.data() + at, digits.data() + at + 2, byte, 16);
    bytes += static_cast<char>(byte);
  }
  return bytes;
}

}  // namespace

Status run_single_user(const PostgresLauncher& postgres, const std::string& database, const std::string& script) {
  HELIUM_ASSIGN(const Fd input, open_file("script.sql", O_CREAT | O_TRUNC | O_RDWR, 0600));
  HELIUM_TRY(pwrite_all(input, as_bytes(script), 0));
  HELIUM_ASSIGN(const Fd log, open_file(kSingleUserLog, O_CREAT | O_TRUNC | O_WRONLY, 0600));
  HELIUM_ASSIGN(const pid_t child, spawn_single_user(postgres, database, input, log));
  HELIUM_ASSIGN(const int status, wait_with_progress(child));
  if (status == 0) return {};
  const std::string error_text = last_postgres_error(status);
  const bool is_absent = error_text.contains(fmt::format("database \"{}\" does not exist", database));
  return fail(is_absent ? ErrorCode::kNotFound : ErrorCode::kInvalid,
              fmt::format("PostgreSQL failed on a copy of the source ({})", error_text),
              "Import a cluster that can start on this machine. Its locales must be installed, and all its WAL must "
              "be in pg_wal.");
}

// The names pass through a file as hex digits, because they may hold any byte.
Status add_findings(const PostgresLauncher& postgres, const std::string& database, const std::string& query,
                    Findings& findings, const std::string& setup) {
  HELIUM_TRY(run_single_user(postgres, database,
                             fmt::format("{}COPY (SELECT kind, encode(textsend(name), 'hex') FROM ({}) f (kind, name) "
                                         "ORDER BY name) TO '/proc/self/cwd/catalog_facts';\n\n",
                                         setup, query)));
  HELIUM_ASSIGN(const std::string text, read_text_file("catalog_facts"));
  std::istringstream lines(text);
  for (std::string kind, name; std::getline(lines, kind, '\t') && std::getline(lines, name);)
    findings[kind].push_back(from_hex(name));
  return {};
}

}  // namespace helium::transfer
