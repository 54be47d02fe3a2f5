// The TLS 1.3 configuration for connections between the nodes of a cluster.
//
// Each node has an Ed25519 key, and presents a certificate that it has signed itself. There is no certificate
// authority, and no clock is involved: the handshake only proves that the peer has the key, and the caller then looks
// the key up in Trust::nodes. The functions are thread safe. Source: RFC 8446.

#pragma once

#include <memory>
#include <optional>

#include "common/auth/token.h"

struct ssl_ctx_st;
struct ssl_st;

namespace helium::auth {

// What is known about the other end of a connection.
struct Peer {
  bool is_remote = false;          // False for a process on this machine.
  std::optional<PublicKey> key{};  // The key of a remote peer's certificate. A compute has none.
};

// It is immutable, serves for clients and servers, and may be shared by threads.
using NodeTls = std::shared_ptr<ssl_ctx_st>;

// Without a key, the result serves only for clients, which then present no certificate.
NodeTls make_node_tls(const std::optional<SecretKey>& key);

// Returns the key of the certificate that the peer presented in a completed handshake, if it is an Ed25519 key.
std::optional<PublicKey> peer_key_of(const ssl_st* connection);

}  // namespace helium::auth
