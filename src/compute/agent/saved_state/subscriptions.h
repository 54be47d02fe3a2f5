// Disables the subscriptions that a branch inherits. Otherwise they would take over the parent's slots at the
// publishers, and DROP SUBSCRIPTION would drop those slots. The branch's first compute disables them and clears their
// slot names, while the file layer blocks PostgreSQL's logical replication launcher.
//
// Errors: those of the pageserver and of pg_connection.h, and kIo. Threads: any.

#pragma once

#include <filesystem>

#include "common/base/result.h"
#include "compute/agent/pages/page_client.h"
#include "compute/vfs/cache/cache_inspector.h"

namespace helium::agent {

// Keeps PostgreSQL's logical replication launcher from starting any subscription. Call it before PostgreSQL starts.
// Returns false, and blocks nothing, if pg_subscription has no blocks at `lsn`.
Result<bool> block_subscriptions(const std::filesystem::path& pgdata, PageClient& client, Lsn lsn);

// Disables the inherited subscriptions and unblocks the launcher. Call it once PostgreSQL accepts connections. After an
// error the launcher stays blocked.
Status detach_subscriptions(const std::filesystem::path& pgdata, const HostPort& postgres);

// Returns true if pg_subscription has blocks. It runs no SQL and fetches nothing, so it cannot delay a stop.
bool may_have_subscriptions(const std::filesystem::path& pgdata, const vfs::CacheInspector& cache);

}  // namespace helium::agent
