// What the commands for a whole cluster need in order to work on a node. The functions block.

#pragma once

#include <nlohmann/json_fwd.hpp>

#include "control/store/cluster.h"

namespace CLI {
class App;
}

namespace helium::cli {

// Fails with advice if this machine is a node without the control role. `command` is for the message.
Status check_has_control_role(const state::ClusterConfig& config, const std::string& command);
// The same for the command that `app` has parsed, unless that command concerns only this machine.
Status check_command_runs_here(const CLI::App& app);

// Returns an error unless this node's latest report has reached the control plane.
Status check_contact_with_control(const state::Cluster& cluster);

}  // namespace helium::cli
