// Unix sockets that are addressed by an open directory and a file name. The directory's path may therefore be of any
// length, and its parent directories need not be accessible.
//
// Sockets are non-blocking unless stated otherwise, and no call waits. The error is kUnavailable if no process is
// listening or its backlog is full, and otherwise as in fail_errno(). The functions are thread safe.

#pragma once

#include <string_view>

#include "common/base/result.h"
#include "common/io/fd.h"

namespace helium {

// Creates a listening socket, replacing any existing file with that name.
Result<Fd> listen_in(const Fd& dir, std::string_view name);
Result<Fd> connect_in(const Fd& dir, std::string_view name);
// Like connect_in(), but reads and writes on the socket wait. send_all() needs that for more than the socket's buffer.
Result<Fd> connect_blocking_in(const Fd& dir, std::string_view name);
// Accepts a pending connection. If there is none, returns an empty Fd and sets errno.
Fd accept_nonblocking(const Fd& listener);

}  // namespace helium
