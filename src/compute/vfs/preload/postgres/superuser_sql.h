// Runs Helium's own SQL as the bootstrap superuser, inside the current transaction of a tenant's session. Only
// pg_catalog is searched, so the tenant's functions and operators cannot take the place of built-in ones.
//
// Errors: PostgreSQL's ERROR, after which it restores the user, the settings and the snapshots itself.
// Threads: Only the process's main thread. Source: PostgreSQL 14 to 19 spi.h, guc.h, snapmgr.h, miscadmin.h.

#pragma once

namespace helium::vfs {

// `sql` can have several statements.
void execute_as_superuser(const char* sql);

// Returns the first value of the first row, or null if it is NULL or there is no row. The query sees all that has been
// committed, whatever the isolation level is. The result belongs to PostgreSQL's current memory context.
const char* select_as_superuser(const char* query);

}  // namespace helium::vfs
