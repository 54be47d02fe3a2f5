// Spawns the postmaster directly (without pg_ctl), with the file layer preloaded, and kills its processes.
//
// Loading and linking postgres takes as long as the election and the bootstrap together, so it runs concurrently with
// them. The file layer makes the process wait on an eventfd, called the gate, before main() and before it accesses any
// file.
// The postmaster and all its children die with compute_ctl. The parent-death signal is sent when the spawning thread
// exits, so only the main thread may spawn. compute_ctl is a subreaper, so the postmaster's orphans become its
// children, and kill_and_reap_descendants() kills them too.
// The data directory and the library are passed as inherited descriptors (/proc/self/fd/N), because PostgreSQL's user
// may have no access to their parent directories.
//
// Ownership: the caller must reap the process. Errors: kIo. Threads: main thread only.

#pragma once

#include <sys/types.h>

#include <string>
#include <string_view>
#include <vector>

#include "common/base/result.h"
#include "common/io/fd.h"
#include "common/process/spawn.h"

namespace helium::agent {

// Opens libhelium_vfs.so in the directory of this program. Call it before dropping root privileges, because
// PostgreSQL's user may have no access to that directory. Returns kInvalid if that user could not read the file.
Result<Fd> open_library();

// Starts a program of PostgreSQL. Every server that may run a tenant's code or use a tenant's settings must start
// through this function, or be a descendant of a program that did. The program gets:
//
//   - The library `library_fd`, whose hooks keep ordinary roles away from the server's files and programs. They work
//     with and without the file layer's cache.
//   - process::postgres_environment(), to which options.environment is added.
//   - Its own session, the default handling of signals, and SIGKILL when the calling thread exits.
//   - The root directory and /dev/null, unless `options` has a working directory or a stdin.
Result<pid_t> spawn_with_hooks(process::SpawnOptions options, int library_fd);

struct PostgresCommand {
  std::string program;                   // path of postgres
  std::vector<std::string> arguments;    // The arguments after -D.
  std::vector<std::string> environment;  // "NAME=value", added to process::postgres_environment()
  std::vector<int> inherited_fds;
  int library_fd = -1;  // libhelium_vfs.so
  int pgdata_fd = -1;   // the data directory
  int log_fd = -1;      // stdout and stderr
  // If it is set, PostgreSQL runs in single-user mode, and reads its statements from this file.
  int single_user_script_fd = -1;
  friend bool operator==(const PostgresCommand&, const PostgresCommand&) = default;
};

// Starts postgres. Returns an error only if the process cannot be created. A failed exec results in exit status 127 and
// a line in the log.
Result<pid_t> spawn_postgres(const PostgresCommand& command);

// A postgres process that is started before its data directory is ready, and waits before main() until it is released.
// If it is never released, it remains until kill_and_reap_descendants().
class HeldPostgres {
 public:
  // Starts the process with the predicted command. Call it at most once. This is only an optimization: if it fails,
  // release() spawns the process.
  void hold(const PostgresCommand& predicted);
  // Starts postgres like spawn_postgres(). Lets the waiting process continue if it is still alive and its command
  // equals `command`. Otherwise spawns a new process.
  Result<pid_t> release(const PostgresCommand& command);

 private:
  PostgresCommand predicted_;
  Fd gate_;  // The eventfd on which the process waits.
  pid_t pid_ = 0;
};

// Returns the status in the content of postmaster.pid: "starting", "ready", "standby", "stopping", or "" if there is
// none yet. It is line 8 of the file since PostgreSQL 10. Source: PostgreSQL 15 pidfile.h.
std::string postmaster_status(std::string_view lock_file);

// Makes this process the parent of its orphaned descendants.
void become_subreaper();
// Lists the child processes of a process.
std::vector<pid_t> children_of(pid_t parent);
// Sends SIGKILL to every child of this process, including adopted orphans.
void kill_children();
// Kills and reaps descendants until none is left. Returns false if some remain after `seconds`.
bool kill_and_reap_descendants(int seconds);

}  // namespace helium::agent
