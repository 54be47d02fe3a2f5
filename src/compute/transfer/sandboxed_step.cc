#include "compute/transfer/sandboxed_step.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/wait.h>

#include <cstdio>

#include "common/base/text/json_depth.h"
#include "common/io/durable_file.h"
#include "common/io/untrusted_file.h"
#include "compute/agent/postgres/postgres_process.h"

namespace helium::transfer {
namespace {

namespace fs = std::filesystem;

constexpr size_t kStepOutputBytesMax = 64 << 20;

bool has_only_plain_files(const fs::path& dir) {
  std::error_code error;
  if (!fs::is_directory(fs::symlink_status(dir, error))) return false;
  for (fs::recursive_directory_iterator it(dir, error), end; !error && it != end; it.increment(error)) {
    const fs::file_status status = it->symlink_status(error);
    if (it.depth() > 16 || !(fs::is_directory(status) || fs::is_regular_file(status))) return false;
  }
  return !error;
}

}  // namespace

Result<int> run_sandboxed_step(sandbox::Sandbox& sandbox, const std::string& command, const std::string& input,
                               const fs::path& work_dir, const std::string& result) {
  if (!work_dir.empty()) {
    HELIUM_TRY(make_dirs(work_dir));
    HELIUM_TRY(chown_tree(work_dir, {"the sandbox", sandbox::kFirstUid, sandbox::kFirstUid}));
    sandbox.add_writable(work_dir, kSandboxWorkDir);
  }
  const Fd input_file(::memfd_create("input", MFD_CLOEXEC)), output_file(::memfd_create("output", MFD_CLOEXEC));
  if (!input_file || !output_file) return fail_errno("could not create an in-memory file", errno);
  HELIUM_TRY(pwrite_all(input_file, as_bytes(input), 0));
  process::SpawnOptions options{.argv = {sandbox.add_own_program(fs::read_symlink("/proc/self/exe")), command},
                                .stdin_fd = input_file.get(),
                                .stdout_fd = output_file.get()};
  HELIUM_TRY(sandbox.wrap(options));
  agent::become_subreaper();
  HELIUM_ASSIGN(const pid_t pid, process::spawn(options));
  int status = -1;
  while (::waitpid(pid, &status, 0) < 0 && errno == EINTR) continue;
  while (::wait(nullptr) > 0 || errno == EINTR) continue;  // No process may change the result after the check.
  HELIUM_ASSIGN(const std::string output, read_untrusted_file(output_file, kStepOutputBytesMax));
  const bool is_plain = work_dir.empty() || (status == 0 && has_only_plain_files(work_dir / result));
  // The control plane believes a report of success, whatever the exit status is. So nothing unchecked may remain.
  if (!is_plain) HELIUM_TRY(sandbox::run_tool("coreutils", {"rm", "-rf", "--", work_dir}));
  if ((status == 0 && !is_plain) || is_nested_too_deeply(output))
    return fail(ErrorCode::kInvalid, "code of the database has left links, special files or a malformed report");
  std::fwrite(output.data(), 1, output.size(), stdout);
  return status == 0 ? 0 : 1;
}

}  // namespace helium::transfer
