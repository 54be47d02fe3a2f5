// Writes the statistics of a running server in the format that it would use at shutdown:
//
//   pg_stat/pgstat.stat                   since PostgreSQL 15, by PostgreSQL's own function
//   pg_stat_tmp/pg_stat_statements.stat   from the extension's shared memory, if it has a known layout
//
// Errors: A file that cannot be written keeps its old contents. PostgreSQL's own errors exit by longjmp.
// Source: PostgreSQL 14 to 18 pgstat.c, pg_stat_statements.c (pgss_shmem_shutdown), hsearch.h, dynahash.c.

#pragma once

#include <stddef.h>
#include <stdint.h>

namespace helium::vfs {

// The entries of pg_stat_statements in one version. They are the same in its hash table and in its file.
struct StatementsLayout {
  uint32_t file_magic;
  uint32_t version;  // PostgreSQL's major version times 100, as the statistics file stores it.
  size_t entry_size;
  size_t text_at;  // Byte offset, within a hash table entry, of the query text's file offset (u64) and length (i32).
};
inline constexpr StatementsLayout kStatementsLayouts[] = {{0x20201227, 1400, 280, 256}, {0x20220408, 1500, 360, 336},
                                                          {0x20220408, 1600, 360, 336}, {0x20220408, 1700, 408, 368},
                                                          {0x20220408, 1800, 432, 392}, {0x20250731, 1900, 448, 408}};
inline constexpr size_t kStatementsTotalsSize = 16;  // pgssGlobalStats, in bytes.

// Call it in the WAL writer, with no lock held.
void write_statistics();

}  // namespace helium::vfs
