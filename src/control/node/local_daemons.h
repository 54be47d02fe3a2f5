// What a node needs to know about its own daemons, in addition to daemons.h.

#pragma once

#include "control/node/daemons.h"

namespace helium::node {

// Fails with advice unless `node` is this machine. `daemon_name` is for the message, such as "safekeeper 4".
Status check_is_local(const state::ClusterConfig& config, state::NodeId node, const std::string& daemon_name);

// Makes helium_node leave the daemon alone, as stop_daemons() does.
void keep_stopped(const Daemon& daemon);
// Returns true if stop_daemons() has stopped the daemon of a node, and start_daemons() has not been called for it
// since. helium_node leaves such a daemon alone.
bool was_stopped_by_command(const Daemon& daemon);

}  // namespace helium::node
