// Writes the statistics of a running server in the format that it would use at shutdown:
//
//   pg_stat/pgstat.stat                   since PostgreSQL 15, by PostgreSQL's own function
//   pg_stat_tmp/pg_stat_statements.stat   from the extension's shared memory, if it has a known layout
//
// Errors: A file that cannot be written keeps its old contents. PostgreSQL's own errors exit by longjmp.
// Source: PostgreSQL 14 to 18 pgstat.c, pg_stat_statements.c (pgss_shmem_shutdown), hsearch.h, dynahash.c.

#pragma once

namespace helium::vfs {

// Call it in the WAL writer, with no lock held.
void write_statistics();

}  // namespace helium::vfs
