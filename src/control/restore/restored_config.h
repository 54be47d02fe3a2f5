// Adapts a downloaded configuration to the machine and the object store of a restore.
#pragma once

#include <filesystem>
#include <optional>
#include <string>

#include "common/state/config.h"
#include <set>

namespace helium::restore {

// What differs from the original's configuration. All paths are absolute.
struct MachineOptions {
  StoreLocation store;
  std::optional<std::string> pg_distrib_dir{};
  int port_offset = 0;  // It is added to every port.
};

// Applies `machine`, ends migrations between pageservers, and removes the pageservers of lost nodes. `dir` is the new
// cluster directory. Returns kInvalid if a port would leave the valid range, or if `machine` does not suit the
// surviving nodes. It does no I/O.
Status adapt_config(state::ClusterConfig& config, const MachineOptions& machine, const std::filesystem::path& dir);

// Makes the proxy use its own certificate if the configured files do not exist, and returns a warning in that case.
std::optional<std::string> drop_missing_certificate(state::ProxyConfig& proxy);

// Checks that this machine has the PostgreSQL versions of all branches, and that the storage daemons' ports are free.
Status check_machine(const state::ClusterConfig& config);

// What is left of a cluster on several machines. The first node is always lost. If anything else has survived, the
// restoring machine becomes a new first node. Otherwise the cluster becomes one machine again.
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
