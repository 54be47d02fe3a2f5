// Sets up the connections between a cluster's processes.
//
// Within one machine, a connection is not encrypted, and the client asks the kernel which user the server runs as.
// Between the nodes of a cluster, it uses TLS, and the client checks the server's key against its credentials
// (identity.h). Both ends decide by the connection's addresses, so there is no negotiation that an attacker could
// downgrade. The functions block and are thread safe. docs/protocols/node-transport.md describes the rules.

#pragma once

#include "common/auth/channel.h"
#include "common/auth/identity.h"

namespace helium::auth {

// Checks the server of a new TCP connection to `address`, and starts TLS if it is on another node. Call it before
// sending any secret or trusting any received data. Returns the errors of peer_owner() and of Channel, or kUnavailable
// if the server is not who it must be. A TLS connection is shut down when its node is removed from the cluster.
Status check_server(Channel& channel, const HostPort& address, const ClientToken& client_token, Timeout timeout);
// Connects with tcp_connect() and then calls check_server().
Result<Channel> connect_to_daemon(const HostPort& address, const ClientToken& client_token, Timeout timeout);

// Returns true if the other end of an accepted socket must use TLS.
bool requires_tls(const Fd& socket);
// Starts TLS on an accepted connection if requires_tls() says so. Call it first, on the connection's own thread. A
// PostgreSQL client may send an SSLRequest before the handshake. Pass the channel's peer() to authenticate().
Status accept_client(Channel& channel, Timeout timeout);

// Returns a plain socket that carries the channel's bytes, for a library that does its own I/O. If the channel is
// encrypted, a thread forwards the bytes until either end closes.
Result<Fd> plain_socket_for(Channel channel);

}  // namespace helium::auth
