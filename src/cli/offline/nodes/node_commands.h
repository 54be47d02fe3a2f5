// The commands that make machines the nodes of a cluster. They block, and print their progress.

#pragma once

#include "control/store/cluster.h"
#include "control/store/etcd/external.h"
#include "node/daemons/node_messages.h"

namespace helium::cli {

// Describes this machine. An empty name or zone gets a default.
struct NodeOptions {
  std::string address, name, zone;
  uint16_t port = state::kDefaultNodePort;
  std::vector<std::string> labels;  // Each is NAME=VALUE.
};
// Returns this machine's host name without its domain.
std::string default_node_name();
// Returns the IP address of the socket's own end.
std::string local_address_of(const Fd& socket);
// Fills in the defaults, and checks that the address belongs to this machine. Fails with kInvalid.
Result<node::JoinRequest> describe_this_machine(const NodeOptions& options);

// Makes this machine the first node. It restarts the cluster, and can be repeated after an interruption.
// If `etcd` has URLs, it checks that etcd cluster first, and stores its options last.
Status enable_nodes(const NodeOptions& options, state::etcd::ExternalEtcd etcd);

struct JoinOptions {
  NodeOptions node;
  std::string control;  // HOST[:PORT] of a control node.
  std::string token_file;
  std::string roles;
  bool replaces = false;  // If true, a node with the same name and address is removed first.
};
// Makes this machine a node of another machine's cluster, and starts it. It can be repeated after an interruption.
Status join_cluster(const JoinOptions& options);

// These commands concern this machine, which may be any node. `timeout` is a duration such as "90s".
// Waits until the node can stop without failing a query. Fails with kTimeout.
Status prepare_node_stop(const std::string& timeout);
Status cancel_node_stop();
// Waits until the node has caught up. Fails with kTimeout.
Status wait_until_node_is_ready(const std::string& timeout);

// These commands run on a control node. `name` is a node's.
// Renews a key now, and waits until the old one is no longer accepted. An empty name means this machine, which may be
// any node.
Status renew_node_key(const std::string& name);

// Fails with advice if this machine is a node without the control role. `command` is for the message.
Status check_has_control_role(const state::ClusterConfig& config, const std::string& command);
// The same for the command that `app` has parsed, unless that command concerns only this machine.
Status check_command_runs_here(const CLI::App& app);

// Returns an error unless this node's latest report has reached the control plane.
Status check_contact_with_control(const state::Cluster& cluster);

}  // namespace helium::cli
