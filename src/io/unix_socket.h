// Unix sockets, named by an open folder and a name in it: the folder's path may be of any length, and closed to us further up.
//
// All sockets are non-blocking, and no call waits. Errors: kUnavailable: nobody listens, or too many wait; else as fail_errno.
// Threads: any.

#pragma once

#include <string_view>

#include "base/result.h"
#include "io/fd.h"

namespace helium {

// Takes the place of whatever has that name.
Result<Fd> listen_in(const Fd& folder, std::string_view name);
Result<Fd> connect_in(const Fd& folder, std::string_view name);
// Empty, with errno set, when there is none.
Fd accept_now(const Fd& listener);

}  // namespace helium
