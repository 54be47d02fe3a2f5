// Runs a user's command as if the shell had started it in place of `helium`. Only the main thread may call these
// functions.
#pragma once

#include <sys/types.h>

#include <string>
#include <vector>

#include "common/base/result.h"

namespace helium::cli {

// The umask with which `helium` was started. main() replaces it with a stricter one.
inline mode_t inherited_umask = 0022;

// From now on, the usual stop signals no longer end this process, except for a second Ctrl-C. Call it before
// run_in_foreground(), and before you create anything that needs a cleanup.
void catch_signals_for_command();

// Runs the command `words`, which is searched in PATH, and returns its status from waitpid(). `variables` has
// "NAME=value" entries for its environment. The command gets the signals that other processes send to this one, and is
// killed if this process dies. If a signal has arrived already, the command is not started, and the status is that of a
// death by that signal. Errors: those of process::spawn().
Result<int> run_in_foreground(const std::vector<std::string>& words, const std::vector<std::string>& variables);

// Ends this process with the exit status or the signal in `wait_status`. A shell stops a loop after Ctrl-C only if its
// child has died of the signal.
[[noreturn]] void exit_with_wait_status(int wait_status);

}  // namespace helium::cli
