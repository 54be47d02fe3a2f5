#include "compute/transfer/copy/target_server.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>

#include <csignal>
#include <cstddef>
#include <thread>
#include <utility>

#include "common/io/durable_file.h"
#include "compute/agent/postgres/log_tail.h"

namespace helium::transfer {
namespace {

// The log gets no errors of statements, because they can quote values.
constexpr const char* kTargetSettings[] = {"listen_addresses=",
                                           "port=5432",
                                           "fsync=off",
                                           "synchronous_commit=off",
                                           "wal_init_zero=off",
                                           "max_wal_size=256MB",
                                           "autovacuum=off",
                                           "jit=off",
                                           "lc_messages=C",
                                           "log_min_messages=fatal",
                                           "shared_buffers=64MB",
                                           "maintenance_work_mem=128MB",
                                           "dynamic_shared_memory_type=mmap"};

constexpr const char* kSelectInitdbOptions = R"(
  SELECT unnest(ARRAY['--encoding=' || pg_encoding_to_char(encoding), '--lc-collate=' || datcollate,
                      '--lc-ctype=' || datctype,
                      CASE WHEN current_setting('data_checksums')::bool THEN '--data-checksums'
                           WHEN current_setting('server_version_num')::int >= 180000 THEN '--no-data-checksums'
                           ELSE '--no-sync' END] ||
                CASE j ->> 'datlocprovider'
                  WHEN 'i' THEN ARRAY['--locale-provider=icu',
                                      '--icu-locale=' || coalesce(j ->> 'datlocale', j ->> 'daticulocale')]
                  WHEN 'b' THEN ARRAY['--locale-provider=builtin', '--builtin-locale=' || (j ->> 'datlocale')] END)
  FROM pg_database d, to_jsonb(d) j WHERE datname = current_database())";

// Makes connect() fail in this process and its descendants. Runs between fork and exec.
//
// The server runs the tenant's functions, which must not fetch unmasked rows. The hooks already refuse the connections
// of dblink and postgres_fdw. This also covers the extensions that do not use libpq.
bool forbid_outgoing_connections() {
  sock_filter instructions[] = {
      BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(seccomp_data, nr)),
      BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_connect, 0, 1),
      BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | EACCES),
      BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
  };
  const sock_fprog program{static_cast<unsigned short>(std::size(instructions)), instructions};
  return ::prctl(PR_SET_NO_NEW_PRIVS, 1L, 0L, 0L, 0L) == 0 &&
         ::prctl(PR_SET_SECCOMP, long{SECCOMP_MODE_FILTER}, &program) == 0;
}

bool exits_successfully(pid_t child) {
  int status = -1;
  while (::waitpid(child, &status, 0) < 0 && errno == EINTR) continue;
  return status == 0;
}

}  // namespace

TargetServer::TargetServer(Fd work_dir, PostgresLauncher postgres, int pg_version)
    : work_dir_(std::move(work_dir)),
      postgres_(std::move(postgres)),
      address_{path_of(""), 5432, pg_version, "helium_copy_admin"} {}

TargetServer::~TargetServer() {
  if (postmaster_ != 0 && ::kill(postmaster_, SIGQUIT) == 0) exits_successfully(postmaster_);
}

// The path goes through a descriptor, because PostgreSQL's user may lack access to the parent directories.
std::string TargetServer::path_of(const std::string& name) const {
  return fmt::format("/proc/self/fd/{}/{}", work_dir_.get(), name);
}

Result<pid_t> TargetServer::launch(const std::string& name, std::vector<std::string> arguments, int other_fd) const {
  HELIUM_ASSIGN(const Fd log, open_file(path_of(name + ".log"), O_CREAT | O_TRUNC | O_WRONLY, 0600));
  arguments.insert(arguments.begin(), name);
  std::vector<int> inherited{work_dir_.get()};
  if (other_fd >= 0) inherited.push_back(other_fd);
  return postgres_.spawn({.argv = std::move(arguments),
                          .stdout_fd = log.get(),
                          .stderr_fd = log.get(),
                          .inherited_fds = std::move(inherited),
                          .before_exec = name == "postgres" ? forbid_outgoing_connections : nullptr});
}

Result<bool> TargetServer::run_tool(const std::string& name, std::vector<std::string> arguments, int other_fd) const {
  HELIUM_ASSIGN(const pid_t child, launch(name, std::move(arguments), other_fd));
  return exits_successfully(child);
}

Status TargetServer::start(CopySession& source, const LibrarySettings& library_settings) {
  HELIUM_ASSIGN(std::vector<std::string> options, source.list(kSelectInitdbOptions));
  options.insert(options.end(),
                 {"--pgdata=" + path_of("new"), "--no-sync", "--auth=trust", "--username=" + address_.superuser});
  HELIUM_ASSIGN(const bool is_created, run_tool("initdb", std::move(options)));
  if (!is_created) return fail(ErrorCode::kInternal, "initdb failed: " + agent::last_lines(path_of("initdb.log"), 10));
  HELIUM_TRY(add_library_settings(path_of("new"), library_settings));
  std::vector<std::string> arguments{"-D", path_of("new"), "-k", path_of("")};
  for (const char* setting : kTargetSettings) arguments.insert(arguments.end(), {"-c", setting});
  HELIUM_ASSIGN(postmaster_, launch("postgres", std::move(arguments), -1));
  while (PQping(address_.connection_string("postgres").c_str()) != PQPING_OK) {
    if (::waitpid(postmaster_, nullptr, WNOHANG) != 0) {
      postmaster_ = 0;
      const std::string log = agent::last_lines(path_of("postgres.log"), 10);
      if (library_settings.empty()) return fail(ErrorCode::kInternal, "PostgreSQL did not start: " + log);
      return fail(Error{.code = kCopyRefused,
                        .message = "the copy's PostgreSQL did not start with the libraries that the source preloads",
                        .detail = log,
                        .hint = "Check the source's shared_preload_libraries, and the settings of those libraries."});
    }
    std::this_thread::sleep_for(std::chrono::milliseconds(10));
  }
  return {};
}

Status TargetServer::stop_cleanly() {
  if (::kill(postmaster_, SIGINT) == 0 && exits_successfully(std::exchange(postmaster_, 0))) return {};
  return fail(ErrorCode::kInternal, "the copy's PostgreSQL did not stop cleanly");
}

}  // namespace helium::transfer
