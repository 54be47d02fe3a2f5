// The contents and file formats of credentials and of the keyring. Credentials are one process's authentication data:
// its own token and the information that it needs to verify other tokens. The control plane generates them from the
// keyring state.
//
// Both are stored as lines of "name value". The last line is a checksum, and any text after it is ignored. The
// functions are pure. Decoding fails with kCorrupt or kUnsupportedVersion, and error messages never quote the input.
// See docs/formats/token.md.

#pragma once

#include <map>
#include <set>
#include <vector>

#include "common/auth/node_tls.h"
#include "common/auth/token.h"

namespace helium::auth {

struct TrustedNode {
  std::string host;             // The name or address at which other nodes reach it.
  std::vector<PublicKey> keys;  // The keys of its TLS certificate. It has two while it renews its key.
  friend bool operator==(const TrustedNode&, const TrustedNode&) = default;
};

// The data that a process needs to decide which tokens and addresses it trusts.
struct Trust {
  std::vector<PublicKey> keys;
  // Maps each replica's name to its token_digest(). A replica token is valid if and only if it is listed here,
  // regardless of the key that signed it.
  std::map<std::string, std::string> replicas;
  // The safekeepers' addresses ("host:port"). A compute can make a daemon connect only to these.
  std::set<std::string> safekeepers;
  std::map<NodeId, TrustedNode> nodes{};  // Empty unless the cluster can have several machines.
  // The host of each safekeeper by its id, if there are nodes. It overrides the host that a membership has recorded.
  std::map<uint64_t, std::string> safekeeper_hosts{};
  friend bool operator==(const Trust&, const Trust&) = default;
};

// Returns the SHA-256 of a token in base64.
std::string token_digest(std::string_view token);
// Returns the claims of a token, or nullopt if `trust` does not accept it.
std::optional<Claims> check_token(const Trust& trust, std::string_view token);

// Returns whether a token with valid `claims` counts when it arrives from `peer` at a server on `own_node`. Its node
// must still be in the cluster. A daemon's token must also come from that node, so that a server which has received the
// token cannot use it elsewhere. Endpoints and replicas have no certificate with which they could prove that.
bool is_valid_from(const Trust& trust, const Claims& claims, const Peer& peer, NodeId own_node);

struct Credentials {
  Trust trust;
  std::string token;
  // The SCRAM verifier that a primary sets for the role cloud_admin if that role has no password. It is empty for all
  // other processes.
  std::string admin_verifier;
  std::optional<SecretKey> node_key{};  // The TLS key of the process's node. Endpoints do not get it.
  std::string operator_token{};         // Only the control plane has one.
  friend bool operator==(const Credentials&, const Credentials&) = default;
};
std::string encode_credentials(const Credentials& credentials);
Result<Credentials> decode_credentials(std::string_view text);

struct NodeIdentity {
  NodeId id = 0;  // 0 until the node has joined.
  SecretKey key;
};
std::string encode_node_identity(const NodeIdentity& identity);
Result<NodeIdentity> decode_node_identity(std::string_view text);

struct KeyringState {
  Trust trust;
  SecretKey signer;
  std::string admin_password;
  std::string admin_verifier;
};
std::string encode_keyring(const KeyringState& state);
Result<KeyringState> decode_keyring(std::string_view text);

}  // namespace helium::auth
