// Lists the catalogs that the first sessions of a new PostgreSQL would otherwise fetch one block at a time. The cache
// fetches them all at once while PostgreSQL starts. This code does no I/O.
//
// A database's catalogs are identified by the relfilenodes that initdb assigns, so one that was rewritten since is not
// prefetched. Large catalogs of which a session reads little (pg_proc, pg_depend, …) are left out, because they would
// slow the start down.
// Source: PostgreSQL 15 catalog headers, and traces of the files opened by a login, the agent's role lookup and a
// simple query.

#pragma once

#include <vector>

#include "compute/vfs/warm_start/cache_manifest.h"
#include "common/wire/page_service.h"

namespace helium::agent {

// Returns the shared catalogs, the catalogs of the database "postgres" (for the agent's session), and those of the
// oldest user database (the one created with the project). With `will_clear_secrets`, it adds what
// clear_inherited_secrets() reads, which includes template1.
std::vector<vfs::RelationId> first_catalogs(const wire::BootstrapReply& bootstrap, bool will_clear_secrets);

}  // namespace helium::agent
