// The commands that make machines the nodes of a cluster. They block, and print their progress.

#pragma once

#include "control/node/node_messages.h"

namespace helium::cli {

// Describes this machine. An empty name or zone gets a default.
struct NodeOptions {
  std::string address, name, zone;
  uint16_t port = state::kDefaultNodePort;
  std::vector<std::string> labels;  // Each is NAME=VALUE.
};
// Fills in the defaults, and checks that the address belongs to this machine. Fails with kInvalid.
Result<node::JoinRequest> describe_this_machine(const NodeOptions& options);

// Makes this machine the first node. It restarts the cluster, and can be repeated after an interruption.
Status enable_nodes(const NodeOptions& options);

struct JoinOptions {
  NodeOptions node;
  std::string control;  // HOST[:PORT] of a control node.
  std::string token_file;
  std::string roles;
};
// Makes this machine a node of another machine's cluster, and starts it. It can be repeated after an interruption.
Status join_cluster(const JoinOptions& options);

}  // namespace helium::cli
