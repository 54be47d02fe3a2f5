// Lets the owner of a project dump, load and replicate into its tables that have FORCE ROW LEVEL SECURITY.
//
// PostgreSQL refuses these three with an error unless the role has BYPASSRLS, which would also turn the policies off
// for the application's queries. This code instead sets the flag with which PostgreSQL checks foreign keys. The flag
// exempts only the owner of a table, who could also run ALTER TABLE ... NO FORCE. It is set in these cases:
//
//   - During a COPY of a whole table, or the cursor of pg_dump --inserts, if a member of helium_owner has turned
//     row_security off. pg_dump and pg_restore do that. A COPY of a query counts too if a comment follows the word
//     COPY, which is how helium_diff asks for this.
//   - In the workers of a subscription.
//
// Threads: Only the process's main thread. Source: PostgreSQL 14 to 19 rls.c, miscadmin.h, utility.h, worker.c.

#pragma once

namespace helium::vfs {

// Call this once in the postmaster, after it has initialized its settings.
void install_row_security_hooks();

}  // namespace helium::vfs
