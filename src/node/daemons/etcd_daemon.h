// Describes the process of the etcd member of a control node. control/election writes its files. The functions block.

#pragma once

#include "node/daemons/daemons.h"

namespace helium::node {

inline constexpr const char* kEtcdId = "etcd";
inline constexpr const char* kRevocationListFile = "revoked.crl";
// This file has the options that name the member and its peers. It is written last.
inline constexpr const char* kEtcdOptionsFile = "options";

inline uint16_t etcd_peer_port(const state::NodeConfig& node) { return static_cast<uint16_t>(node.port + 3); }
// Returns the path of the program, or kNotFound with advice.
Result<std::filesystem::path> find_etcd_program();
// Describes this node's member. It has no /v1/status, so use start_etcd() instead of start_daemons().
Daemon etcd_daemon(const state::ClusterDir& cluster, const state::NodeConfig& own);
bool has_etcd_member(const state::ClusterDir& cluster);
std::string etcd_url(const std::string& host, uint16_t port);

}  // namespace helium::node
