// Finds the user that owns the other end of a local TCP connection by querying the kernel. This is the TCP equivalent
// of SO_PEERCRED for Unix sockets.
//
// A socket has an owner only after it is accepted, so peer_owner() waits for that. The owner of the listening socket is
// not used, because the listener may have been replaced since the connection was made. The function returns kTimeout if
// the connection is not accepted in time or the peer is on another machine, and kUnavailable if the connection has
// closed. It is thread safe.
// Source: sock_diag(7), and proc_net(5) for kernels without sock_diag.

#pragma once

#include <sys/types.h>

#include "common/io/net.h"

namespace helium {

// Selects the source of the information. kProc lets tests force the fallback to /proc/net/tcp.
enum class SocketTable { kAny, kProc };

// Returns the uid that owns the other end of `socket`, which must be a connected TCP socket.
Result<uid_t> peer_owner(int socket, Timeout timeout, SocketTable table = SocketTable::kAny);

}  // namespace helium
