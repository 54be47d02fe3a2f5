// Removes from the system catalogs the secrets with which a branch's parent logs in to other servers. The first primary
// of an untrusted copy does this before it admits clients (docs/concepts/roles.md#secrets-on-a-copy).
//
// Errors: those of run_api_statement() in server/catalog.h. Threads: one thread per connection.

#pragma once

#include "common/base/result.h"
#include "common/io/net.h"
#include "compute/agent/postgres/pg_connection.h"

namespace helium::agent {

// Changes the shared catalogs through `main`, which is not in a transaction, and then connects to each database. It
// runs no code that a tenant wrote, and can be repeated after a failure. It rolls back all prepared transactions, and
// cancels background work that delays it. It fails if it cannot remove the old row versions from a catalog's file.
Status clear_inherited_secrets(const HostPort& postgres, PgConnection& main);

}  // namespace helium::agent
