// The etcd member of a control node: its files, its process, and its place among the other members.
//
// The members verify each other's certificates with a CA that serves nothing else. With an existing etcd cluster
// (state/etcd/external.h), the nodes have no members, and the functions that start or change members do nothing. The
// functions block and are thread safe. Errors: those of state/etcd/client.h and of file I/O.

#pragma once

#include <vector>

#include "control/election/etcd_trust.h"
#include "control/store/cluster.h"
#include "node/daemons/daemons.h"

namespace helium::election {

// Checks that this machine has the program, or else that it can use the existing etcd cluster that `files` names.
Status check_machine_can_use_etcd(const EtcdFiles& files);

// Starts the member unless it is running. It does not wait, because a member is ready only when most members run.
Status start_etcd(const state::Cluster& cluster, const state::NodeConfig& own);
// Stops the member, if this node has one.
Status stop_etcd(const state::Cluster& cluster, node::StopMode mode);

// Writes the files of a member, unless this node has one.
Status install_etcd_member(const state::Cluster& cluster, const EtcdFiles& files);
// Creates a CA and the files of a new etcd cluster's only member, unless this node has a member.
Status create_first_etcd_member(const state::Cluster& cluster);

// Returns the files with which another node uses the same existing etcd cluster as this one.
Result<EtcdFiles> files_for_external_etcd(const state::Cluster& cluster);
// If this node's member is etcd's own leader, makes the member of one of `successors` the leader instead.
Status hand_over_raft_leadership(const state::Cluster& cluster, const std::vector<state::NodeConfig>& successors);

// The following functions run on the leader's machine.

// Returns kUnavailable if the node is no member, and another node is still a learner.
Status check_etcd_accepts(const state::Cluster& cluster, const state::NodeConfig& node);
// Adds the node as a learner unless it is a member, and returns its files.
Result<EtcdFiles> add_etcd_member(const state::Cluster& cluster, const state::NodeConfig& node);
// Does nothing if the node is no member.
Status remove_etcd_member(const state::Cluster& cluster, const state::NodeConfig& node);
// Promotes a learner that has caught up, and removes the members that belong to no control node.
Status maintain_etcd_members(state::Cluster& cluster);

}  // namespace helium::election
