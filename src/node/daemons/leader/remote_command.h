// Runs a `helium` command on the leader's machine, for a user on another control node (docs/protocols/nodes.md).
//
// A command that changes the state needs that machine's epoch and locks. helium_node runs it, so the command survives a
// restart of helium_control. The functions block and are thread safe.

#pragma once

#include <chrono>
#include <string>
#include <vector>

#include "common/http/server.h"
#include "common/process/process.h"
#include "control/state/cluster.h"

namespace helium::node {

// The first argument of a command that another node has sent.
inline constexpr const char* kForwardedCommandFlag = "--forwarded";

// Waits until the cluster has a leader, and returns its node. If that is this machine, it can commit by then. The
// cluster must be a replica. Returns kUnavailable, with advice, after the timeout.
Result<state::NodeId> wait_for_leader(const state::Cluster& cluster, Timeout timeout);

struct RemoteCommand {
  std::vector<std::string> arguments;  // They do not include the program's name.
  std::string input;                   // The command's stdin.
  std::string project;                 // The value of HELIUM_PROJECT.
};
// Returns when the command has exited. Returns kTimeout if the node stops responding, and the outcome is then unknown.
Result<process::ProgramResult> run_command_on(const state::NodeConfig& node, const RemoteCommand& command);

// Adds POST /v1/command to the server of helium_node.
void add_command_route(http::Server& server);

}  // namespace helium::node
