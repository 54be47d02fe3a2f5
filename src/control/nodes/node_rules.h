// The rules for adding, changing and removing the nodes of a configuration. The functions are pure. They fail with
// kInvalid, kNotFound or kExists, and the caller must then discard the configuration.

#pragma once

#include <functional>

#include "common/state/config.h"
#include "control/clients/placement/member_changes.h"

namespace helium::nodes {

// The host of a lost safekeeper. A connection to it fails at once. It can therefore reach neither a real node during a
// drill, nor a new safekeeper that has the address of a lost one.
inline constexpr const char* kLostHost = "255.255.255.255";

// Gives the only node of a cluster without a network the address, the name and the zone of `node`. Returns its id.
Result<state::NodeId> set_first_address(state::ClusterConfig& config, state::NodeConfig node);
// Adds a node, and a new safekeeper and pageserver if it has those roles. Returns its id.
Result<state::NodeId> add_node(state::ClusterConfig& config, state::NodeConfig node);

// The error lists the existing nodes.
Result<state::NodeConfig> find_node_by_name(const state::ClusterConfig& config, const std::string& name);
// Returns the ports on which a node accepts connections from other nodes.
std::vector<uint16_t> ports_of_node(const state::ClusterConfig& config, const state::NodeConfig& node);

// Returns whether a safekeeper has an intact copy of a timeline's WAL.
using HasCopy = std::function<bool(const TenantTimelineId& timeline, uint64_t safekeeper)>;
// Removes the node and retires its safekeepers. Its pageservers stay until their tenants have failed over. It fails for
// the only control node, for this machine, and if a timeline of the node has no majority of intact copies without it.
Status remove_node(state::ClusterConfig& config, state::NodeId id, const HasCopy& has_copy);
// Checks that each timeline whose members are changing keeps such a majority among its future members too.
Status check_changes_survive_removal(const state::ClusterConfig& config, state::NodeId id,
                                     const std::vector<clients::MemberChange>& changes, const HasCopy& has_copy);

// Returns the keys to list for a node that reports that it uses `key`, and wants to use `next_key` instead. The first
// listed key is the older one. A late report never removes the key that the node uses by now.
std::vector<auth::PublicKey> keys_after_report(const std::vector<auth::PublicKey>& listed, const auth::PublicKey& key,
                                               const std::optional<auth::PublicKey>& next_key);

}  // namespace helium::nodes
