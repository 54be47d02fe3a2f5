// Runs an endpoint's agent in a sandbox (docs/internals/sandbox.md).
//
// The supervisor stays root and outside the sandbox. To the control plane it stands in for the agent: it holds the pid
// file, takes the stop signals, and exits with the agent's status.

#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "compute/agent/endpoint_spec.h"

namespace helium::agent {

struct SandboxOptions {
  uint64_t disk_bytes = 0;  // If it is 0, the endpoint has no sandbox.
  std::string addresses_file;
  std::string endpoint_id;
};

// The working directory must be the endpoint's, and its lock must be held. The process must have one thread, in which
// the stop signals are blocked. `agent_flags` are those flags for the agent that name no file. Returns the agent's exit
// status. Threads are still running afterwards, so the caller must end the process with _Exit().
Result<int> supervise_sandbox(const EndpointSpec& spec, const SandboxOptions& options, const std::string& credentials,
                              std::vector<std::string> agent_flags, const Fd& cancel_pipe);

// Sets up a small sandbox in the working directory and removes it again. The error says what this machine lacks. The
// process must have one thread.
Status try_sandbox();

}  // namespace helium::agent
