// Describes the user-facing daemons: the control plane with its API, and the proxy.
#pragma once

#include "node/daemons/daemons.h"

namespace helium::node {

// Returns the daemons "control" and "proxy", in that order.
std::vector<Daemon> front_daemons(const state::ClusterDir& cluster);
inline constexpr const char* kNodeAgentId = "node";
// Returns the address of a node's helium_node. It is a Unix socket if the node has no address.
HostPort node_agent_address(const state::ClusterDir& cluster, const state::NodeConfig& node);
// Returns this machine's helium_node.
Daemon node_agent_daemon(const state::ClusterDir& cluster);
// Returns true if helium_node is running. A pid file would not do, because a backup or a power loss leaves one.
bool is_node_started(const state::ClusterDir& cluster);
// Returns true if both control.db and the pid file of helium_node are gone, although no command has stopped it. A
// DirWatch can miss such a deletion, because `rm -r` leaves a directory in which a process has just created a file.
bool is_cluster_dir_being_deleted(const state::ClusterDir& cluster);

// Returns the daemons that the roles of this machine call for. The storage daemons come first.
std::vector<Daemon> all_daemons(const state::ClusterDir& cluster);

std::string api_url(const state::ClusterConfig& config);
// Returns the address at which clients on this machine reach the daemon.
HostPort local_address(const state::FrontPorts& front);

// Returns `helium_node --relay`. The cluster must have nodes.
Daemon relay_daemon(const state::ClusterDir& cluster);
// Returns those of the two daemons that the roles of this node call for. It is empty on one machine.
std::vector<Daemon> relay_and_proxy(const state::ClusterDir& cluster);

}  // namespace helium::node
