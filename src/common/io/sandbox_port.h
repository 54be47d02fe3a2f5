// Lets an endpoint in a sandbox reach storage on the same machine without a process that copies the bytes.
//
// A sandbox must never get a TCP socket of the machine, because it could connect that socket to any other address. So a
// storage daemon also listens on an abstract Unix socket that is named after its TCP address. The sandbox's supervisor
// connects there, and passes the socket in. The supervisor must be root, and the daemon must be root or the storage
// user (daemon_user.h). The functions block and are thread safe.

#pragma once

#include <sys/types.h>

#include "common/io/net.h"

namespace helium {

// The number of connections that one sandbox may have to one port.
inline constexpr ptrdiff_t kConnectionsPerSandboxMax = 16;

// Returns an empty Fd if that is not possible. A supervisor then forwards a TCP connection instead.
Fd listen_for_sandboxes(const HostPort& address);
// Returns a blocking socket, or an empty Fd if no such daemon accepts connections for this address.
Fd connect_for_sandbox(const HostPort& address);

// Works like tcp_accept(), but also accepts from `for_sandboxes`, which may be empty. Sets `supervisor` to the pid that
// identifies the sandbox, or to 0 for a TCP connection.
Result<Fd> accept_tcp_or_sandbox(const Fd& tcp, const Fd& for_sandboxes, pid_t& supervisor);

// If this is set, tcp_connect() calls it instead of using the network. Set it before any thread starts.
inline Result<Fd> (*connect_from_sandbox)(const HostPort& address, Timeout timeout) = nullptr;

}  // namespace helium
