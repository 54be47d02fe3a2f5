// Whose the other end of a TCP connection within this machine is, as the kernel knows it: what SO_PEERCRED is to a Unix socket.
//
// A socket has an owner once it is accepted, so that is waited for. The listener says nothing: it may be another one by now.
// Errors: kTimeout: not accepted in time, or on another machine; kUnavailable: the connection has ended. Safe from any thread.
// Source: sock_diag(7); proc_net(5), for kernels without it.

#pragma once

#include <sys/types.h>

#include "io/net.h"

namespace helium {

enum class SocketTable { kAny, kProc };

// Of a connected IPv4 socket.
Result<uid_t> peer_owner(int socket, Timeout timeout, SocketTable table = SocketTable::kAny);

}  // namespace helium
