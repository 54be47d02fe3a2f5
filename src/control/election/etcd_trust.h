// Decides which certificates etcd's members accept from each other (docs/formats/etcd.md).
//
// The functions block and are thread safe. Errors: those of the state store and of file I/O.

#pragma once

#include <map>
#include <string>

#include "control/store/cluster.h"
#include "node/daemons/daemons.h"
#include "node/daemons/etcd_daemon.h"

namespace helium::election {

// The contents of the files in a member's directory, by name.
using EtcdFiles = std::map<std::string, std::string>;

// The next three functions run on the leader's machine.

// Stores the CA of a new etcd cluster.
Status store_first_etcd_ca(const state::Cluster& cluster);
// Issues and stores a certificate for the node's member, and returns the member's files for TLS.
Result<EtcdFiles> issue_member_credentials(const state::Cluster& cluster, const state::NodeConfig& node);
// Replaces the CA if a removed node has had its key, and returns whether it did. The remaining members keep their
// certificates. All control nodes should be up, because one that misses the change refuses members that join later.
Result<bool> replace_exposed_etcd_ca(state::Cluster& cluster);

// Writes the list of removed nodes into a member's directory, which must have its key. etcd refuses all peers without
// it.
Status update_revocation_list(const state::ClusterConfig& config, const std::filesystem::path& dir);
// Makes this node's member refuse removed nodes and a replaced CA. etcd reads the CA only at its start, so this
// function stops the member if the CA has changed, and helium_node starts it again.
Status update_etcd_trust(const state::Cluster& cluster, const node::Daemon& member);

}  // namespace helium::election
