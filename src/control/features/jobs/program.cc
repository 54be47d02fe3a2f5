#include "control/features/jobs/program.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <poll.h>
#include <signal.h>
#include <sys/socket.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <cstdlib>

#include "common/base/failpoint.h"
#include "common/base/testing/sanitized.h"
#include "common/io/durable_file.h"
#include "common/io/privileges.h"
#include "common/process/spawn.h"
#include "common/sandbox/bubblewrap.h"
#include "common/state/error_codes.h"
#include "control/features/jobs/program_output.h"
#include "control/store/documents.h"
#include "node/daemons/disk_reserve.h"

namespace helium::jobs {
namespace {

using ProgramClock = std::chrono::steady_clock;

constexpr uint64_t kProgramMemoryBytes = uint64_t{2} << 30;
constexpr uint64_t kFreeDiskBytesMin = 64 << 20;
constexpr std::chrono::hours kProgramTimeMax{6};
constexpr std::chrono::seconds kTimeUntilKill{10};
constexpr int kProgramPollMs = 50;

// Runs between fork and exec. Sanitizers reserve terabytes of address space, so they get no memory limit.
bool limit_program() {
  const rlimit none{0, 0}, file{kJobFileBytesMax, kJobFileBytesMax}, memory{kProgramMemoryBytes, kProgramMemoryBytes};
  ::signal(SIGXFSZ, SIG_IGN);
  // A call fails only if the caller already has a lower limit.
  ::setrlimit(RLIMIT_CORE, &none);
  ::setrlimit(RLIMIT_FSIZE, &file);
  if (!kSanitized) ::setrlimit(RLIMIT_DATA, &memory);
  return true;
}

// The loader looks in the directory `libraries` first.
std::vector<std::string> program_environment(std::string libraries) {
  if (const char* others = std::getenv("LD_LIBRARY_PATH"); others && *others) libraries += fmt::format(":{}", others);
  std::vector<std::string> environment{"TMPDIR=.", "SQLITE_TMPDIR=.", "LD_LIBRARY_PATH=" + libraries};
  for (const char* name : {"ASAN_OPTIONS", "UBSAN_OPTIONS", "TSAN_OPTIONS"}) {
    if (const char* value = std::getenv(name)) environment.push_back(fmt::format("{}={}", name, value));
  }
  pass_failpoints(FailpointScope::kDaemons, environment);
  return environment;
}

Result<bool> needs_sandbox(Job& job) {
  HELIUM_ASSIGN(const auto cluster, job.engine().borrow_cluster());
  return cluster->config.isolation.enabled;
}

Status give_to_program(Job& job, const std::filesystem::path& path) {
  HELIUM_ASSIGN(std::optional<RunAs> user, choose_postgres_user());
  HELIUM_ASSIGN(const bool is_isolated, needs_sandbox(job));
  if (is_isolated) user = RunAs{"", sandbox::kFirstUid, sandbox::kFirstUid};
  if (user && ::lchown(path.c_str(), user->uid, user->gid) != 0)
    return fail_errno("could not change the owner of a job's file", errno);
  return {};
}

Result<pid_t> start_program(Job& job, bool is_isolated, const std::vector<const Connection*>& connections,
                            const Fd& socket) {
  HELIUM_ASSIGN(const std::filesystem::path path, state::sibling_program("helium_diff"));
  HELIUM_ASSIGN(const std::optional<RunAs> user, choose_postgres_user());
  HELIUM_TRY(give_to_program(job, job.dir()));
  // PostgreSQL's user may be unable to enter the directory of the program, so it gets descriptors for the program and
  // for its libraries.
  HELIUM_ASSIGN(const Fd program, open_file(path, O_RDONLY));
  process::SpawnOptions options{.argv = {user ? fmt::format("/proc/self/fd/{}", program.get()) : path.string()},
                                .working_dir = job.dir().string(),
                                .stdin_fd = socket.get(),
                                .stdout_fd = socket.get(),
                                .stderr_fd = socket.get(),
                                .close_other_fds = true,
                                .die_with_parent = true,
                                .unblock_signals = true,
                                .before_exec = limit_program};
  if (is_isolated) {
    sandbox::Sandbox sandbox;
    for (const Connection* connection : connections) sandbox.add_socket_dir(connection->socket_dir);
    sandbox.add_writable(job.dir(), "/work");
    const std::filesystem::path inside = sandbox.add_own_program(path);
    options.argv = {"/usr/bin/env", "--chdir=/work", inside};
    options.environment = program_environment(inside.parent_path() / "libraries");
    HELIUM_TRY(sandbox.wrap(options));
    return process::spawn(options);
  }
  for (const Connection* connection : connections) options.inherited_fds.push_back(connection->socket_dir.get());
  if (user) options.user = process::UserIds{user->uid, user->gid, {}};
  HELIUM_ASSIGN(const Fd libraries, open_file(path.parent_path() / "libraries", O_RDONLY | O_DIRECTORY));
  options.inherited_fds.push_back(libraries.get());
  options.environment = program_environment(fmt::format("/proc/self/fd/{}", libraries.get()));
  return process::spawn(options);
}

// Returns the reason for which the program must be stopped, if there is one.
Status check_may_continue(const Job& job, ProgramClock::time_point deadline, uint64_t reserve_bytes) {
  HELIUM_TRY(job.check_not_canceled());
  if (ProgramClock::now() > deadline)
    return fail(kNotAllowed, fmt::format("the job took longer than {} hours", kProgramTimeMax.count()));
  std::error_code error;
  if (std::filesystem::space(job.dir(), error).available < reserve_bytes)
    return fail(ErrorCode::kNoSpace, "a job was stopped, because only the disk reserve is free");
  return {};
}

}  // namespace

Result<json> run_program(Job& job, const json& input, const std::vector<const Connection*>& connections,
                         const RequestHandler& respond) {
  uint64_t reserve_bytes = kFreeDiskBytesMin;
  if (const auto cluster = job.engine().borrow_cluster())
    reserve_bytes = std::max(reserve_bytes, node::disk_reserve_at(**cluster, job.dir()));
  const ProgramClock::time_point deadline = ProgramClock::now() + kProgramTimeMax;
  HELIUM_TRY(check_may_continue(job, deadline, reserve_bytes));
  int ends[2];
  if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) != 0)
    return fail_errno("could not create a socket pair", errno);
  const Fd socket(ends[0]);
  HELIUM_ASSIGN(const bool is_isolated, needs_sandbox(job));
  HELIUM_ASSIGN(const pid_t pid, start_program(job, is_isolated, connections, Fd(ends[1])));

  json first_line = input;
  if (is_isolated) first_line["allow_superuser"] = true;  // A superuser can reach only its own branch.
  std::string unsent = json_text(first_line) + "\n";
  ProgramOutput output;
  const auto check_and_respond = [&]() -> Status {
    HELIUM_TRY(check_may_continue(job, deadline, reserve_bytes));
    // The line may have been a request, whose response the program would wait for.
    if (output.has_ignored_line()) return fail(kNotAllowed, "a message of the job is too large");
    const std::optional<json> request = unsent.empty() ? output.take_request() : std::nullopt;
    if (!request) return {};
    HELIUM_ASSIGN(const json response, respond ? respond(*request) : Result<json>(json()));
    unsent = json_text(response) + "\n";
    return {};
  };
  Status stop_reason;
  ProgramClock::time_point kill_time = ProgramClock::time_point::max();
  std::string buffer(64 << 10, '\0');
  while (true) {
    pollfd ready{.fd = socket.get(), .events = unsent.empty() ? short{POLLIN} : short{POLLIN | POLLOUT}, .revents = 0};
    ::poll(&ready, 1, kProgramPollMs);
    if ((ready.revents & POLLOUT) != 0) {
      const ssize_t sent = ::send(socket.get(), unsent.data(), unsent.size(), MSG_DONTWAIT | MSG_NOSIGNAL);
      if (sent >= 0 || (errno != EAGAIN && errno != EINTR))
        unsent.erase(0, sent < 0 ? unsent.size() : static_cast<size_t>(sent));
    }
    if ((ready.revents & ~POLLOUT) != 0) {
      const ssize_t size = ::read(socket.get(), buffer.data(), buffer.size());
      if (size == 0 || (size < 0 && errno != EINTR)) break;
      if (size > 0) output.add(std::string_view(buffer).substr(0, static_cast<size_t>(size)));
      if (const std::optional<Progress> progress = output.take_progress()) job.set_progress(*progress);
    }
    if (stop_reason && !(stop_reason = check_and_respond())) {
      if (!is_isolated || !sandbox::signal_program(pid, SIGTERM)) ::kill(pid, SIGTERM);
      ::shutdown(socket.get(), SHUT_WR);
      kill_time = ProgramClock::now() + kTimeUntilKill;
    }
    if (ProgramClock::now() > kill_time) ::kill(pid, SIGKILL);
  }
  int status = 0;
  while (::waitpid(pid, &status, 0) < 0 && errno == EINTR) {
  }
  Result<json> outcome = output.outcome(WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status));
  if (!outcome) HELIUM_TRY(stop_reason);
  return outcome;
}

Status link_input(Job& job, const std::filesystem::path& file, const std::string& name) {
  const std::filesystem::path path = job.dir() / name;
  ::unlink(path.c_str());
  if (::link(file.c_str(), path.c_str()) == 0) return give_to_program(job, path);
  if (errno == ENOENT) return fail(kObjectNotFound, "the result of an earlier job was deleted");
  return fail_errno("could not link the input of a job", errno);
}

Status write_input(Job& job, const std::string& name, std::string_view content) {
  const std::filesystem::path path = job.dir() / name;
  ::unlink(path.c_str());
  HELIUM_ASSIGN(const Fd file, open_file(path, O_CREAT | O_EXCL | O_WRONLY, 0600));
  HELIUM_TRY(pwrite_all(file, as_bytes(content), 0));
  return give_to_program(job, path);
}

Result<std::filesystem::path> output_file(const TenantId& tenant, const std::string& job_id, const std::string& name) {
  const std::filesystem::path path = job_dir(tenant, job_id) / name;
  std::error_code error;
  if (std::filesystem::is_regular_file(std::filesystem::symlink_status(path, error))) return path;
  return fail(kObjectNotFound, "the result of the job was deleted");
}

}  // namespace helium::jobs
