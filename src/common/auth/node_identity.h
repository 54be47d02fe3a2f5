// The identity of a node, which is the file keys/node of its cluster directory. It is never part of the cluster's
// state, so a machine with an empty disk is always a new node. The functions block, and return the errors of file I/O.

#pragma once

#include <filesystem>

#include "common/auth/credentials.h"

namespace helium::auth {

inline constexpr const char* kNodeIdentityFile = "node";
inline constexpr const char* kNextNodeIdentityFile = "node.next";

// Returns nullopt if the machine has no node identity. Returns kCorrupt or kUnsupportedVersion if it cannot be decoded.
Result<std::optional<NodeIdentity>> read_node_identity(const std::filesystem::path& keys_dir);
// Returns the identity. If there is none, it creates one with a new key and id 0.
Result<NodeIdentity> ensure_node_identity(const std::filesystem::path& keys_dir);
Status write_node_identity(const std::filesystem::path& keys_dir, const NodeIdentity& identity);
// Returns an identity with a random key. It writes nothing.
NodeIdentity new_node_identity(NodeId id = 0);

// While a node renews its key, a second file has the identity with the new key.
Result<std::optional<NodeIdentity>> read_next_node_identity(const std::filesystem::path& keys_dir);
Status write_next_node_identity(const std::filesystem::path& keys_dir, const NodeIdentity& identity);
// Replaces the identity with the next one, atomically and durably.
Status use_next_node_identity(const std::filesystem::path& keys_dir);

}  // namespace helium::auth
