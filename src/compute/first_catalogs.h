// The catalogs that the first sessions of a fresh PostgreSQL read, one block after the other: the cache fetches them all at once
// while PostgreSQL starts. Pure.
//
// They go by the relfilenodes that initdb gives; one that was rewritten since starts cold. The large ones of which a session reads
// little (pg_proc, pg_depend, …) would only take time from the start.
// Source: PostgreSQL 15 catalog headers; what a login, the agent's look at a role and a simple query were seen to open.

#pragma once

#include <vector>

#include "vfs/cache_manifest.h"
#include "wire/page_service.h"

namespace helium::compute {

// The shared ones; those of "postgres", for the agent's session; and of the oldest database of a user, which is a project's.
std::vector<vfs::RelationId> first_catalogs(const wire::BootstrapReply& bootstrap);

}  // namespace helium::compute
