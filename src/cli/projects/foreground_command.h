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

// Call this before run_in_foreground(), and before you create anything that needs a cleanup. A stop signal that arrives
// before the command starts then leaves 10 seconds for that cleanup, unless it is a second Ctrl-C.
void catch_signals_for_command();
// Ends this process with such a signal, if one has arrived. It is async-signal-safe.
void exit_if_signaled_before_command();

// Runs the command `words`, which is searched in PATH, and returns its status from waitpid(). `variables` has
// "NAME=value" entries for its environment. The command gets the signals that other processes send to this one, and is
// killed if this process dies. Errors: kCanceled if a signal has arrived already, and those of process::spawn().
Result<int> run_in_foreground(const std::vector<std::string>& words, const std::vector<std::string>& variables);

// Ends this process with the exit status or the signal in `wait_status`. A shell stops a loop after Ctrl-C only if its
// child has died of the signal.
[[noreturn]] void exit_with_wait_status(int wait_status);

}  // namespace helium::cli
