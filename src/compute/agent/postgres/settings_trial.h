// try_settings() tests the endpoint's settings by starting the real postgres in a scratch data directory that has no
// database cluster.
//
// PostgreSQL reads its configuration, loads libraries, sets up TLS and allocates shared memory. It is killed when it is
// about to read WAL. No client can connect to it, and the endpoint's port stays free. This finds settings that prevent
// a start before this compute takes the timeline over from a running one. It takes about 100 ms.
// When run as root, the child drops its privileges (privileges.h). The directory settings_trial/ is created in the
// working directory and removed afterwards.
// Errors: kInvalid with PostgreSQL's own message, kIo, kNoSpace, kTimeout.
// Threads: the calling process must be single-threaded and a subreaper (postgres_process.h). It must have no other
// children, because all its children are killed.

#pragma once

#include <string>

#include "common/base/result.h"
#include "common/io/fd.h"
#include "compute/agent/postgres/settings.h"

namespace helium::agent {

// `library` is the result of open_library().
Status try_settings(const std::string& postgres_program, const Fd& library, const SettingsInput& input);

}  // namespace helium::agent
