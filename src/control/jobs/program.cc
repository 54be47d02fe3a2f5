#include "control/jobs/program.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <poll.h>
#include <signal.h>
#include <sys/mman.h>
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
#include "control/jobs/program_output.h"
#include "control/records/documents.h"
#include "control/records/error_codes.h"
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

std::vector<std::string> program_environment() {
  std::vector<std::string> environment{"TMPDIR=.", "SQLITE_TMPDIR=."};
  for (const char* name : {"LD_LIBRARY_PATH", "ASAN_OPTIONS", "UBSAN_OPTIONS", "TSAN_OPTIONS"}) {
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

Result<pid_t> start_program(Job& job, bool is_isolated, json input, const std::vector<const Connection*>& connections,
                            const Fd& output) {
  HELIUM_ASSIGN(const std::filesystem::path path, state::sibling_program("helium_diff"));
  HELIUM_ASSIGN(const std::optional<RunAs> user, choose_postgres_user());
  HELIUM_TRY(give_to_program(job, job.dir()));
  if (is_isolated) input["allow_superuser"] = true;  // A superuser can reach only its own branch.
  const Fd input_file(::memfd_create("job", MFD_CLOEXEC));
  if (!input_file) return fail_errno("could not create an in-memory file", errno);
  HELIUM_TRY(pwrite_all(input_file, as_bytes(control::json_text(input)), 0));
  // PostgreSQL's user may be unable to enter the directory of the program, so it executes a descriptor.
  HELIUM_ASSIGN(const Fd program, open_file(path, O_RDONLY));
  process::SpawnOptions options{.argv = {user ? fmt::format("/proc/self/fd/{}", program.get()) : path.string()},
                                .environment = program_environment(),
                                .working_dir = job.dir().string(),
                                .stdin_fd = input_file.get(),
                                .stdout_fd = output.get(),
                                .stderr_fd = output.get(),
                                .close_other_fds = true,
                                .die_with_parent = true,
                                .unblock_signals = true,
                                .before_exec = limit_program};
  if (is_isolated) {
    sandbox::Sandbox sandbox;
    for (const Connection* connection : connections) sandbox.add_socket_dir(connection->socket_dir);
    sandbox.add_writable(job.dir(), "/work");
    options.argv = {"/usr/bin/env", "--chdir=/work", sandbox.add_own_program(path)};
    HELIUM_TRY(sandbox.wrap(options));
    return process::spawn(options);
  }
  for (const Connection* connection : connections) options.inherited_fds.push_back(connection->socket_dir.get());
  if (user) options.user = process::UserIds{user->uid, user->gid, {}};
  return process::spawn(options);
}

// Returns the reason for which the program must be stopped, if there is one.
Status check_may_continue(const Job& job, ProgramClock::time_point deadline, uint64_t reserve_bytes) {
  HELIUM_TRY(job.check_not_canceled());
  if (ProgramClock::now() > deadline)
    return fail(control::kNotAllowed, fmt::format("the job took longer than {} hours", kProgramTimeMax.count()));
  std::error_code error;
  if (std::filesystem::space(job.dir(), error).available < reserve_bytes)
    return fail(ErrorCode::kNoSpace, "a job was stopped, because only the disk reserve is free");
  return {};
}

}  // namespace

Result<json> run_program(Job& job, const json& input, const std::vector<const Connection*>& connections,
                         json* error_line) {
  uint64_t reserve_bytes = kFreeDiskBytesMin;
  if (const auto cluster = job.engine().borrow_cluster())
    reserve_bytes = std::max(reserve_bytes, node::disk_reserve_at(**cluster, job.dir()));
  const ProgramClock::time_point deadline = ProgramClock::now() + kProgramTimeMax;
  HELIUM_TRY(check_may_continue(job, deadline, reserve_bytes));
  int ends[2];
  if (::pipe2(ends, O_CLOEXEC) != 0) return fail_errno("could not create a pipe", errno);
  const Fd read_end(ends[0]);
  HELIUM_ASSIGN(const bool is_isolated, needs_sandbox(job));
  HELIUM_ASSIGN(const pid_t pid, start_program(job, is_isolated, input, connections, Fd(ends[1])));

  ProgramOutput output;
  Status stop_reason;
  ProgramClock::time_point kill_time = ProgramClock::time_point::max();
  std::string buffer(64 << 10, '\0');
  while (true) {
    pollfd readable{.fd = read_end.get(), .events = POLLIN, .revents = 0};
    if (::poll(&readable, 1, kProgramPollMs) > 0) {
      const ssize_t size = ::read(read_end.get(), buffer.data(), buffer.size());
      if (size == 0 || (size < 0 && errno != EINTR)) break;
      if (size > 0) output.add(std::string_view(buffer).substr(0, static_cast<size_t>(size)));
      if (const std::optional<Progress> progress = output.take_progress()) job.set_progress(*progress);
    }
    if (stop_reason && !(stop_reason = check_may_continue(job, deadline, reserve_bytes))) {
      if (!is_isolated || !sandbox::signal_program(pid, SIGTERM)) ::kill(pid, SIGTERM);
      kill_time = ProgramClock::now() + kTimeUntilKill;
    }
    if (ProgramClock::now() > kill_time) ::kill(pid, SIGKILL);
  }
  int status = 0;
  while (::waitpid(pid, &status, 0) < 0 && errno == EINTR) {
  }
  if (error_line != nullptr) *error_line = output.error_line();
  Result<json> outcome = output.outcome(WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status));
  if (!outcome) HELIUM_TRY(stop_reason);
  return outcome;
}

Status link_input(Job& job, const std::filesystem::path& file, const std::string& name) {
  const std::filesystem::path path = job.dir() / name;
  ::unlink(path.c_str());
  if (::link(file.c_str(), path.c_str()) == 0) return give_to_program(job, path);
  if (errno == ENOENT) return fail(control::kObjectNotFound, "the result of an earlier job was deleted");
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
  return fail(control::kObjectNotFound, "the result of the job was deleted");
}

}  // namespace helium::jobs
