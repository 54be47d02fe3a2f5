#include "common/sandbox/bubblewrap.h"

#include <fmt/format.h>
#include <signal.h>
#include <sys/mman.h>

#include "common/io/durable_file.h"
#include "common/io/process_tree.h"
#include "common/process/process.h"
#include "common/sandbox/system_calls.h"

namespace helium::sandbox {
namespace {

namespace fs = std::filesystem;

// /tmp and /dev/shm count towards the memory limit of the cgroup. /dev/shm has the data of parallel queries, so only
// that limit applies to it.
constexpr uint64_t kTmpBytes = 64 << 20;

Result<Fd> memory_file(std::string_view content) {
  Fd file(::memfd_create("sandbox", MFD_CLOEXEC));
  if (!file) return fail_errno("could not create an in-memory file", errno);
  HELIUM_TRY(pwrite_all(file, as_bytes(content), 0));
  return file;
}

}  // namespace

Result<std::string> find_tool(const std::string& name, std::string_view package) {
  for (const char* dir : {"/usr/bin/", "/usr/sbin/", "/usr/local/bin/", "/bin/", "/sbin/"}) {
    if (::access((dir + name).c_str(), X_OK) == 0) return dir + name;
  }
  return fail(ErrorCode::kInvalid, fmt::format("the program '{}' is not installed", name),
              fmt::format("Install the package '{}'.", package));
}

Status run_tool(std::string_view package, std::vector<std::string> arguments, std::string_view input) {
  HELIUM_ASSIGN(arguments[0], find_tool(arguments[0], package));
  HELIUM_ASSIGN(const process::ProgramResult result, process::run_program(arguments, input));
  if (result.status == 0) return {};
  return fail(ErrorCode::kIo, fmt::format("{} failed: {}", arguments[0], result.error));
}

Sandbox::Sandbox(uid_t uid) : uid_(uid) {
  // Process 1 is bubblewrap's own and stays root, so the tenant cannot keep it from dying with its parent. setpriv
  // needs the two capabilities, and loses them when it changes the user.
  add_options({"--unshare-pid",
               "--unshare-ipc",
               "--unshare-net",
               "--unshare-uts",
               "--unshare-cgroup",
               "--hostname",
               "helium",
               "--die-with-parent",
               "--new-session",
               "--cap-drop",
               "ALL",
               "--cap-add",
               "CAP_SETUID",
               "--cap-add",
               "CAP_SETGID",
               "--proc",
               "/proc",
               "--dir",
               "/dev",
               "--dir",
               "/etc",
               "--dir",
               "/etc/ssl"});
  add_options({"--perms", "1777", "--size", std::to_string(kTmpBytes), "--tmpfs", "/tmp"});
  add_options({"--perms", "1777", "--tmpfs", "/dev/shm"});
  for (const char* device : {"/dev/null", "/dev/zero", "/dev/urandom"}) add_options({"--dev-bind", device, device});
  add_options({"--symlink", "urandom", "/dev/random", "--symlink", "/proc/self/fd", "/dev/fd"});
  add_options(
      {"--symlink", "fd/0", "/dev/stdin", "--symlink", "fd/1", "/dev/stdout", "--symlink", "fd/2", "/dev/stderr"});
  for (const char* path :
       {"/usr", "/bin", "/sbin", "/lib", "/lib64", "/etc/ld.so.cache", "/etc/alternatives", "/etc/ssl/certs",
        "/etc/pki/ca-trust", "/etc/pki/tls/certs", "/etc/ca-certificates/extracted", "/var/cache/postgresql/dicts"}) {
    std::error_code ignored;
    if (fs::is_symlink(path, ignored))
      add_options({"--symlink", fs::read_symlink(path, ignored), path});
    else if (fs::exists(path, ignored))
      add_read_only(path, path);
  }
  // libpq and initdb fail if their user has no name.
  add_file("/etc/passwd", fmt::format("postgres:x:{0}:{0}::/tmp:/bin/sh\n", uid));
  add_file("/etc/group", fmt::format("postgres:x:{}:\n", uid));
  add_file("/etc/hosts", "127.0.0.1 localhost helium\n::1 localhost\n");
}

void Sandbox::add_options(std::initializer_list<std::string> options) { options_.insert(options_.end(), options); }

// bubblewrap would create missing parents with mode 0700.
void Sandbox::add_read_only(const fs::path& outside, const std::string& inside) {
  add_options({"--dir", fs::path(inside).parent_path(), "--ro-bind", outside, inside});
}

void Sandbox::add_writable(const fs::path& outside, const std::string& inside) {
  add_options({"--bind", outside, inside});
}

std::string Sandbox::socket_dir_path(const Fd& dir) { return fmt::format("/sockets-{}", dir.get()); }

void Sandbox::add_socket_dir(const Fd& dir) {
  add_read_only(fmt::format("/proc/{}/fd/{}", ::getpid(), dir.get()), socket_dir_path(dir));
}

void Sandbox::add_postgres(const fs::path& bin_dir) {
  std::error_code ignored;
  const fs::path real = fs::canonical(bin_dir / "postgres", ignored).parent_path();
  if (!real.native().starts_with("/usr/")) {
    // The prefix as a whole could be a directory such as /opt or /root, which has other content.
    for (const fs::path& part : {real.filename(), fs::path("lib"), fs::path("lib64"), fs::path("share")}) {
      if (const fs::path path = real.parent_path() / part; fs::exists(path, ignored)) add_read_only(path, path);
    }
  }
  if (real != bin_dir && !bin_dir.native().starts_with("/usr/"))
    add_options({"--dir", bin_dir.parent_path(), "--symlink", real, bin_dir});
}

std::string Sandbox::add_own_program(const fs::path& program) {
  add_read_only(program.parent_path(), "/helium");
  return "/helium" / program.filename();
}

void Sandbox::add_file(const std::string& inside, std::string content) {
  files_.emplace_back(inside, std::move(content));
}

Status Sandbox::wrap(process::SpawnOptions& options) {
  HELIUM_ASSIGN(const std::string bubblewrap, find_tool("bwrap", "bubblewrap"));
  HELIUM_ASSIGN(const std::string setpriv, find_tool("setpriv", "util-linux"));
  const auto last_input = [this] { return std::to_string(inputs_.back().get()); };
  for (const auto& [path, content] : files_) {
    HELIUM_ASSIGN(inputs_.emplace_back(), memory_file(content));
    add_options({"--perms", "0644", "--file", last_input(), path});
  }
  HELIUM_ASSIGN(inputs_.emplace_back(), compile_system_call_filter(/*has_own_disk=*/uid_ != kFirstUid));
  add_options({"--seccomp", last_input(), "--chdir", "/"});
  // The options are in a file, because the program can read the command line of process 1.
  std::string text;
  for (const std::string& option : options_) text.append(option).push_back('\0');
  HELIUM_ASSIGN(inputs_.emplace_back(), memory_file(text));

  options.argv.insert(options.argv.begin(),
                      {bubblewrap, "--args", last_input(), setpriv, fmt::format("--reuid={}", uid_),
                       fmt::format("--regid={}", uid_), "--clear-groups", "--inh-caps=-all"});
  if (!options.environment) options.environment.emplace();
  options.environment->push_back("PATH=/usr/bin:/bin");
  for (const Fd& input : inputs_) options.inherited_fds.push_back(input.get());
  options.working_dir.clear();
  options.user.reset();
  options.close_other_fds = options.die_with_parent = true;
  return {};
}

bool signal_program(pid_t sandbox, int signal) {
  // The program is process 2 of its namespace, whose pid is the last one in the line NSpid. Source: proc(5).
  for (const pid_t pid : living_descendants(sandbox)) {
    if (read_text_file(fmt::format("/proc/{}/status", pid)).value_or("").contains(fmt::format("\t{}\t2\nNSpgid:", pid)))
      return ::kill(pid, signal) == 0;
  }
  return false;
}

}  // namespace helium::sandbox
