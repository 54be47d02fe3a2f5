// The nodes of a cluster, as plain values. They are part of ClusterConfig.

#pragma once

#include <map>
#include <nlohmann/json_fwd.hpp>
#include <set>
#include <string>
#include <vector>

#include "common/auth/token.h"
#include "common/base/result.h"

namespace helium::state {

using auth::NodeId;

enum class NodeRole { kControl, kSafekeeper, kPageserver, kCompute, kProxy };
using NodeRoles = std::set<NodeRole>;

NodeRoles all_node_roles();
// Convert between roles and a list such as "safekeeper,pageserver". Parsing also accepts "all", and fails with
// kInvalid.
std::string format_node_roles(const NodeRoles& roles);
Result<NodeRoles> parse_node_roles(std::string_view list);

// A draining node gets no new work, and its work is moved to other nodes.
enum class NodeStatus { kActive, kDraining };

inline constexpr uint16_t kDefaultNodePort = 7490;

struct NodeConfig {
  NodeId id = 0;
  std::string name;
  std::string host;                  // The name or address at which other nodes reach it. Its daemons listen there.
  uint16_t port = kDefaultNodePort;  // The HTTP port of helium_node.
  std::string zone;                  // Nodes in different zones are expected to fail independently.
  NodeRoles roles;
  std::map<std::string, std::string> labels{};
  std::vector<auth::PublicKey> keys{};  // The keys of its TLS certificate.
  NodeStatus status = NodeStatus::kActive;
  bool is_excluded = false;  // True while the node must not get a lease (docs/protocols/relay.md).
  uint64_t exclusions = 0;   // How often it has been excluded. It identifies the latest exclusion.
  // True for a control node that has joined the cluster. It renews a marker of its own in the object store, because the
  // cluster's marker belongs to the first node.
  bool is_added_control = false;
  friend bool operator==(const NodeConfig&, const NodeConfig&) = default;

  bool has_role(NodeRole role) const { return roles.contains(role); }
};

inline constexpr NodeId kFirstNode = 1;
// Returns the node that `helium init` creates. It has all roles, and its host is empty.
inline NodeConfig node_without_address(NodeId id) {
  return {.id = id, .name = "local", .zone = "local", .roles = all_node_roles()};
}

// These functions throw for invalid input, as the JSON library does.
void to_json(nlohmann::json& out, const NodeConfig& node);
void from_json(const nlohmann::json& in, NodeConfig& node);

// Convert between a key and base64. Parsing fails with kInvalid.
std::string format_node_key(const auth::PublicKey& key);
Result<auth::PublicKey> parse_node_key(std::string_view text);

}  // namespace helium::state
