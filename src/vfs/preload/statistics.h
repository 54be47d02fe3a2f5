// Statistics of a running server, written as it would write them at its shutdown:
//
//   pg_stat/pgstat.stat                   from 15 on, by PostgreSQL's own function
//   pg_stat_tmp/pg_stat_statements.stat   out of the extension's shared memory, if that is laid out as we know it
//
// Errors: a file that cannot be written stays what it was; PostgreSQL's own leave by longjmp.
// Source: PostgreSQL 14 to 18 pgstat.c, pg_stat_statements.c (pgss_shmem_shutdown), hsearch.h, dynahash.c.

#pragma once

namespace helium::vfs {

// In the WAL writer, with no lock held.
void write_statistics();

}  // namespace helium::vfs
