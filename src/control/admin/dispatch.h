// Runs the commands of commands.h by their name. Thread safe.

#pragma once

#include "control/admin/protocol.h"
#include "control/store/cluster.h"

namespace helium::admin {

// Calls `command`, and turns an exception into an error for its user.
Status catch_command_errors(const std::function<Status()>& command);

// Runs the command on a thread of its own, and collects its output. It continues if nobody waits for it. These
// functions return when it has ended, or after 200 ms. Errors: kTooManyRequests, and kObjectNotFound for an
// unknown id.
Result<CommandProgress> start_command(std::shared_ptr<state::Cluster> cluster, CommandRequest request);
Result<CommandProgress> wait_for_command(const std::string& id, bool interrupts = false);

}  // namespace helium::admin
