// spawn() starts a program in a child process. All code that forks and executes a program uses it.
//
// The child makes only async-signal-safe calls between fork and exec, so any thread may call spawn().

#pragma once

#include <sys/types.h>

#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "common/base/result.h"
#include "common/io/privileges.h"

namespace helium::process {

// Values for the standard streams in SpawnOptions, besides file descriptors.
inline constexpr int kInherit = -1, kDevNull = -2;

// The exit status of a child that could not execute its program, as in the shell.
inline constexpr int kExecFailedStatus = 127;

// The user and groups that a child runs as.
struct UserIds {
  uid_t uid = 0;
  gid_t gid = 0;
  std::vector<gid_t> supplementary_groups;
};
// Returns the ids of `user`, with all the groups that the system's group database lists for it.
UserIds user_ids_with_groups(const RunAs& user);

// With the defaults, the child inherits everything that fork and exec pass on. The caller keeps ownership of all
// descriptors.
struct SpawnOptions {
  std::vector<std::string> argv;                        // argv[0] is the path of the program. PATH is not searched.
  std::optional<std::vector<std::string>> environment;  // "NAME=value" entries that replace the caller's.
  std::string working_dir;

  int stdin_fd = kInherit;
  int stdout_fd = kInherit;
  int stderr_fd = kInherit;
  std::vector<int> inherited_fds;  // These stay open in the program, even if they are close-on-exec.
  // Closes all other descriptors. They close only at exec, so the child holds the caller's flock() locks until then.
  bool close_other_fds = false;

  bool new_session = false;  // Calls setsid(), which detaches the child from the terminal and the process group.
  // The child gets SIGKILL when the calling *thread* exits. See PR_SET_PDEATHSIG in prctl(2).
  bool die_with_parent = false;
  bool unblock_signals = false;  // It also stops ignoring SIGINT and SIGQUIT, which a background job of a shell does.
  bool default_sigpipe = false;  // Undoes the caller's SIG_IGN for SIGPIPE.
  std::optional<UserIds> user;   // Only root may set this.

  // Uses vfork(), which copies no page tables and causes no copy-on-write faults in the caller's other threads. It
  // cannot be combined with `user` or `before_exec`.
  bool use_vfork = false;

  // Runs in the child, before it changes its directory and its user. It must be async-signal-safe. To fail the start,
  // it returns false with errno set.
  std::function<bool()> before_exec;
  // Runs in the parent as soon as the child exists.
  std::function<void()> after_fork;

  // If this is set, spawn() does not wait for the exec. A child that fails writes this prefix and the reason to its
  // stderr, and exits with kExecFailedStatus.
  std::optional<std::string> failure_prefix;
};

// Starts the program and returns its pid. The caller must reap the process. If the program cannot be started, reaps
// the child and returns kIo, or kExists if `before_exec` failed with EEXIST.
Result<pid_t> spawn(const SpawnOptions& options);

}  // namespace helium::process
