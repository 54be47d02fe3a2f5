// Runs daemons as local processes. Each starts in its own session, is found through its pid file, and is stopped by
// pid.
//
// A daemon holds an fcntl lock on its pid file from before exec until it exits. Even if the starting process is killed
// at any moment, a running daemon can therefore be found, and two daemons never share a pid file. The kernel reports
// the lock's holder, so the number in the file is only for people. Only the holder's exit releases the lock.
//
// After adopt_daemon(), a daemon holds no lock. Then FILE.identity records the boot id and the start time (clock
// ticks since boot, from /proc/PID/stat), so that a reused pid is never signalled. In another user's directory, that
// file is trusted only for a process of the same user. A zombie counts as exited, because in a container it may never
// be reaped.

#pragma once

#include <sys/types.h>

#include <chrono>
#include <filesystem>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/result.h"
#include "common/io/fd.h"
#include "common/io/net.h"

namespace helium::process {

struct DaemonFiles {
  std::filesystem::path dir;  // The daemon's working directory.
  std::filesystem::path pid_file;
  std::filesystem::path log_file;  // stdout and stderr are appended to this file.
};

// Starts argv[0] with `argv`, detached from the terminal. The child locks and writes the pid file, then execs. It
// remains a child of this process (see has_exited()). Its stdin is `input`, or /dev/null by default. `ready` receives
// the end of a pipe that becomes readable when the daemon is ready or has exited (common/base/readiness.h). Errors:
// kExists if another process holds the pid file, otherwise kIo. `before_exec` is like that of SpawnOptions.
Result<pid_t> spawn_daemon(const std::vector<std::string>& argv, const DaemonFiles& files, const Fd& input = {},
                           Fd* ready = nullptr, const std::function<bool()>& before_exec = {});
// Reaps the spawned daemons that have exited. A long-running process calls this to avoid zombies.
void reap_daemons();

// The result of run_program(), which runs a short-lived program to completion with `input` on its stdin. run_program()
// fails with kIo if the program cannot be started.
struct ProgramResult {
  int status = 0;      // The exit status, or 128 plus the signal number if it was killed.
  std::string error;   // What the program wrote to stderr.
  std::string output;  // What the program wrote to stdout.
};
Result<ProgramResult> run_program(const std::vector<std::string>& argv, std::string_view input);
// Works like run_program(). It replaces the standard streams of `options`.
struct SpawnOptions;
Result<ProgramResult> run_with_options(SpawnOptions options, std::string_view input);

// Returns the pid of the process that owns the pid file, if it is still running. If the process is being killed, waits
// until it is gone and has released its resources. After 10 s of waiting, it counts as running.
std::optional<pid_t> running_pid(const std::filesystem::path& pid_file);

// Returns true if the process has exited or is a zombie. Reaps it if it is a child of this process.
bool has_exited(pid_t pid);

// Writes a pid file for a running daemon that has none, because the file was removed or its writer was killed. The
// caller must have verified that `pid` is the daemon.
Status adopt_daemon(pid_t pid, const DaemonFiles& files);

// Signals the process that owns the pid file. Returns false if it is not running.
bool signal_daemon(const std::filesystem::path& pid_file, int signal);

// Waits until the process that owns the pid file has exited, then removes the file. Returns false on timeout. If `name`
// is given, prints a message after one second of waiting.
bool wait_until_stopped(const std::filesystem::path& pid_file, Timeout timeout, const std::string& name = "");

// Returns the `from` for log_tail() of a daemon that another process has started. It is the end of the log if the
// daemon has written nothing yet. Otherwise it is 0, because the daemon may already have written why it fails.
uintmax_t log_offset_of_running_daemon(const DaemonFiles& files);

// Returns the last lines of a log, starting no earlier than byte `from`, or "" if there is no log. JSON lines are not
// reformatted.
std::string log_tail(const std::filesystem::path& log_file, uintmax_t from, size_t lines);

}  // namespace helium::process
