// Decides what a restore makes of a cluster on several machines. This file does no I/O.
//
// The first node is always lost. If anything else has survived, the restoring machine becomes a new first node.
// Otherwise the cluster becomes one machine again.
#pragma once

#include <set>

#include "common/state/config.h"

namespace helium::restore {

struct Survivors {
  std::set<state::NodeId> nodes{};
  std::set<uint64_t> safekeeper_dirs{};  // Safekeepers of lost nodes whose directories are on the restoring machine.
  bool is_empty() const { return nodes.empty() && safekeeper_dirs.empty(); }
};

// Returns kInvalid if a branch may lose commits, because most of its safekeepers are not among the survivors.
Status check_survivors_have_all_commits(const state::ClusterConfig& config, const Survivors& survivors);

// Removes the lost nodes, retires their safekeepers, and adds this machine with new ids. `own` needs its name, host,
// port and key, and is ignored if nothing has survived. The lost pageservers stay, because tenants still name them.
// `incarnation` is at least 2. Returns the errors of nodes::add_node() and check_ports_differ().
Status replace_lost_nodes(state::ClusterConfig& config, const Survivors& survivors, state::NodeConfig own,
                          uint32_t incarnation);

// Gives the tenants of lost pageservers to this machine's pageserver, and removes the lost ones.
void remove_lost_pageservers(state::ClusterConfig& config);

}  // namespace helium::restore
