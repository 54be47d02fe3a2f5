// Runs the commands of commands.h by their name. Thread safe.

#pragma once

#include "control/admin/protocol.h"
#include "control/state/cluster.h"

namespace helium::admin {

// Runs the command on this thread. Errors: the command's, and kInvalid for an unknown command or argument.
Status run_command(state::Cluster& cluster, const CommandRequest& request);

// Calls `command`, and turns an exception into an error for its user.
Status catch_command_errors(const std::function<Status()>& command);

// Runs the command on a thread of its own, and collects its output. It continues if nobody waits for it. These
// functions return when it has ended, or after 200 ms. Errors: kTooManyRequests, and kObjectNotFound for an
// unknown id.
Result<CommandProgress> start_command(std::shared_ptr<state::Cluster> cluster, CommandRequest request);
Result<CommandProgress> wait_for_command(const std::string& id, bool interrupts = false);

// Long loops call this, and so does a plan. Returns kCanceled if the user has interrupted this thread's command.
Status check_not_interrupted();

// While it exists in `helium`, the first SIGINT only makes check_not_interrupted() fail. In a daemon it does nothing.
class InterruptScope {
 public:
  InterruptScope();
  InterruptScope(const InterruptScope&) = delete;
  ~InterruptScope();

 private:
  void (*previous_)(int) = nullptr;
};

}  // namespace helium::admin
