// Join tokens, which authenticate a new node and the cluster to each other. They are documents of the state. The
// functions block, and return the errors of the state.

#pragma once

#include <string>
#include <vector>

#include "control/store/cluster.h"
#include "node/daemons/node_messages.h"

namespace helium::nodes {

struct JoinToken {
  std::string secret;
  std::string roles;                 // The roles that a node may take with it.
  state::UnixMillis expires_at = 0;  // 0 means never.
  bool is_reusable = false;          // Otherwise only one node can join with it.
  std::string used_by{};             // The key of the last node that has joined with it.
  std::string name{};                // It may be empty. At most one token has each name.
};

// Stores the token. If its secret is empty, it gets a random one. Returns the secret. If a token with that secret
// exists, it is changed, and stays used if it was. Another token with the same name is revoked in the same commit.
Result<std::string> create_join_token(const state::Cluster& cluster, JoinToken token);

// Returns the token of a request, or kInvalid if the request does not prove that its sender knows a token.
Result<JoinToken> find_join_token(const state::Cluster& cluster, const node::ProvenMessage& request,
                                  const node::JoinKeys& keys);
// Returns the node that a request with `replaces` removes, or 0. That node has the request's name and host, and another
// key. Fails with kInvalid unless the token is valid, and allows all roles of that node.
Result<state::NodeId> find_replaced_node(const state::ClusterConfig& config, const JoinToken& token,
                                         const node::JoinRequest& request, const auth::PublicKey& key);
// Adds the node with this key to `config`, without storing anything, and returns its id. If that node has joined
// already, it only returns the id, so an interrupted join can be repeated. Fails with kInvalid, or like add_node().
Result<state::NodeId> plan_join(state::ClusterConfig& config, const JoinToken& token, const node::JoinRequest& request,
                                const auth::PublicKey& key);
// Does what plan_join() plans and uses up the token, in one commit.
Result<state::NodeId> join_with_token(state::Cluster& cluster, const std::string& token_id,
                                      const node::JoinRequest& request, const auth::PublicKey& key);

// Returns the tokens with which another node could still join.
Result<std::vector<JoinToken>> list_valid_join_tokens(const state::Cluster& cluster);
// Deletes all tokens. Nodes that have joined are not affected.
Status revoke_join_tokens(const state::Cluster& cluster);
Status remove_expired_join_tokens(const state::Cluster& cluster);

}  // namespace helium::nodes
