// The requests that helium_control serves for nodes, on its management port. docs/protocols/nodes.md describes them.

#pragma once

#include "common/http/server.h"
#include "control/core/operations/engine.h"
#include "control/nodes/node_reports.h"

namespace helium::nodes {

// Returns the response to a request of a node.
template <typename Message>
http::Response message_response(const Result<Message>& message) {
  return message ? http::Response{200, node::encode_message(*message)} : http::error_response(message.error());
}

// `engine` and `reports` must outlive the server.
void add_node_routes(http::Server& server, control::Engine& engine, NodeReports& reports);

// Makes the credentials list the nodes of the configuration, in case a process has died between changing the one and
// the other, and deletes expired join tokens. Call it periodically.
// `published` is the revision of the state that the credentials reflect.
Status maintain_nodes(state::Revision& published, const state::Cluster& cluster);

// Returns true if this node is draining or stopping, and the control plane of another node that is not draining is
// healthy.
bool should_hand_over_leadership(control::Engine& engine, const NodeReports& reports);

}  // namespace helium::nodes
