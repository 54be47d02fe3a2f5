// Daemons as local processes: started in sessions of their own, found again through pid files, stopped by pid.
//
// A pid file is locked (fcntl) by the process that it names, from before its program begins until it ends. So whoever
// starts it may be killed at any moment: a daemon that runs is found, and two never run from one file. The kernel says
// who holds the lock, whatever the file says; the number in it is for people. Nobody but the holder's end releases it.
//
// Daemons of an earlier release hold no lock. FILE.identity says when such a process started (clock ticks since boot,
// from /proc/PID/stat) and in which boot, so that a pid that came to belong to somebody else is never signalled.
// In a directory of another user, that file is believed only for a process of the same user.
// A zombie counts as ended: in containers nobody may reap it.

#pragma once

#include <sys/types.h>

#include <chrono>
#include <filesystem>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"
#include "io/fd.h"
#include "io/net.h"

namespace helium::cluster {

struct DaemonFiles {
  std::filesystem::path folder;    // its working directory
  std::filesystem::path pid_file;
  std::filesystem::path log_file;  // stdout and stderr, appended
};

// Starts argv[0] with `argv`, detached from the terminal; the child locks and writes the pid file, then becomes the
// program. It is our child: see has_exited(). `input`: its stdin, else there is nothing to read. Errors: kExists when
// another process holds the pid file; kIo. `ready` becomes the end of a pipe that is readable once the daemon is ready, or has
// ended (base/readiness.h).
Result<pid_t> spawn_daemon(const std::vector<std::string>& argv, const DaemonFiles& files, const Fd& input = {},
                           Fd* ready = nullptr);
// For a process that lives long: those of its daemons that have ended are no zombies any more.
void reap_daemons();

// Runs a short program to its end, with `input` on its stdin. Errors: kIo when it cannot be run.
struct ProgramResult {
  int status = 0;     // its exit status; 128 and a signal's number if one ended it
  std::string error;  // what it wrote on stderr
  std::string output;  // and on stdout
};
Result<ProgramResult> run_program(const std::vector<std::string>& argv, std::string_view input);

// The process that the file was written for, if it still runs. One that was killed a moment ago is waited for until it is
// gone, with all that it held (10 s at most: then it counts as running).
std::optional<pid_t> running_pid(const std::filesystem::path& pid_file);

// True when it ended (or is a zombie). Reaps our own children.
bool has_exited(pid_t pid);

// A daemon that runs, but not by its pid file (which somebody removed, or whose writer was killed): it gets one by which
// it is found. `pid` must be the daemon's.
Status adopt_daemon(pid_t pid, const DaemonFiles& files);

// Signals the process of the pid file; false when it does not run (any more).
bool signal_daemon(const std::filesystem::path& pid_file, int signal);

// Waits until the process of the pid file has ended, then removes the file. False when `timeout` passed first. With a
// `name` it says after a second what it waits for.
bool wait_until_stopped(const std::filesystem::path& pid_file, Timeout timeout, const std::string& name = "");

// The last lines of a log, from byte `from` on; "" when there is none. JSON log lines are kept as they are.
std::string log_tail(const std::filesystem::path& log_file, uintmax_t from, size_t lines);

}  // namespace helium::cluster
