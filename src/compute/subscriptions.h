// The subscriptions that a branch inherits: they would take its parent's slots at the publishers over, and a DROP would drop those.
// So its first compute disables them and takes their slots' names away, while the file layer holds PostgreSQL's launcher back.
//
// Errors: those of the pageserver and of pg_connection.h; kIo. Threads: any.

#pragma once

#include <filesystem>

#include "base/result.h"
#include "compute/page_client.h"

namespace helium::compute {

// Before PostgreSQL runs. False: pg_subscription has no block at `lsn`, and nothing is held.
Result<bool> hold_subscriptions(const std::filesystem::path& pgdata, PageClient& client, Lsn lsn);

// Once it takes connections. After an error they are still held.
Status detach_subscriptions(const std::filesystem::path& pgdata, const HostPort& postgres);

}  // namespace helium::compute
